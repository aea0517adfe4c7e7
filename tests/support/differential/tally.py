"""Count the answers that were compared with real packets, and collect the wrong ones."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field


@dataclass
class Tally:
    counts: Counter[str] = field(default_factory=Counter)
    wrong: list[str] = field(default_factory=list)

    def judge(self, command: str, is_right: bool, complaint: str) -> None:
        self.counts[f"{command} answers"] += 1
        if not is_right:
            self.wrong.append(f"{command}: {complaint}")

    def leave_undecided(self, command: str) -> None:
        self.counts[f"{command} answers"] += 1
        self.counts[f"{command} undecided"] += 1
