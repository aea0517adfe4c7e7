"""Count the answers that were compared with real packets, and collect the wrong ones."""

import math
from collections import Counter
from dataclasses import dataclass, field
from itertools import groupby

_SHOWN = 4


@dataclass
class Tally:
    counts: Counter[str] = field(default_factory=Counter)
    step: str = ""
    """The description of the current step, under which its wrong answers are listed."""
    wrong: dict[str, list[str]] = field(default_factory=dict)

    def judge(self, command: str, is_right: bool, complaint: str) -> None:
        self.counts[f"{command} answers"] += 1
        if not is_right:
            self.wrong.setdefault(self.step, []).append(f"{command}: {complaint}")

    def leave_undecided(self, command: str) -> None:
        self.counts[f"{command} answers"] += 1
        self.counts[f"{command} undecided"] += 1

    def report(self) -> str:
        """List each step that had wrong answers, with a few of them for each command."""
        lines = []
        for step, complaints in self.wrong.items():
            lines.append(step)
            for _, group in groupby(sorted(complaints), key=lambda complaint: complaint.partition(":")[0]):
                some = list(group)
                lines += some[:: math.ceil(len(some) / _SHOWN)]
        return "\n".join(lines)
