"""Records and counts what a run of the soak test does."""

import threading
import time
from collections import Counter, defaultdict, deque

RECENT_LINES = 60


class Journal:
    def __init__(self, seed: int) -> None:
        self.seed, self.step = seed, 0
        self.counts = defaultdict[str, Counter[str]](Counter)
        self.played = set[str]()
        self._began = time.monotonic()
        self._recent = deque[str](maxlen=RECENT_LINES)
        self._lock = threading.Lock()

    def begin_step(self, category: str, kind: str) -> None:
        self.step += 1
        self.played.add(kind)
        self.count(category, kind)
        self.note(kind)

    def count(self, category: str, kind: str, number: int = 1) -> None:
        with self._lock:
            self.counts[category][kind] += number

    def note(self, text: str) -> None:
        """Record a line. `pytest -s` shows it at once."""
        line = f"{time.monotonic() - self._began:7.1f} s, step {self.step}: {text}"
        with self._lock:
            self._recent.append(line)
            print(line, flush=True)

    def failure_note(self) -> str:
        with self._lock:
            title = f"The soak test failed with seed {self.seed} at step {self.step}. The recent steps were:"
            return "\n".join((title, *self._recent))

    def summary(self) -> str:
        lines = [f"Seed {self.seed} ran {self.step} steps in {time.monotonic() - self._began:.0f} s."]
        with self._lock:
            for category, counts in sorted(self.counts.items()):
                lines.append(
                    f"  {category}: " + ", ".join(f"{kind} {counts[kind]}" for kind in sorted(counts))
                )
        return "\n".join(lines)
