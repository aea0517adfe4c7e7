"""The facts of a warning, by which it is merged with others and accepted, whatever its words are.

An operator stops reading if a healthy site prints warnings. A warning is therefore given only if it is true,
needs an action and concerns the command.

A check of `doctor` and a plan give the same warning the same code, so that one acceptance covers both.

`status` merges the warnings with one code into a line. A plan also requires the same kind, because the code
`validation` covers every check of a file. The kind is part of the warning's facts, its `Concern`, without
which only repetitions are merged.

Accepted warnings
-----------------
An acceptance names a code and an object, and holds the facts that the warning had then: its kind, the names
of the affected things, and its extent. The warning returns with another kind, a further name or a greater
extent, but a measured figure has a margin, such as a tenth of the free disk space. You can reword a message,
but must keep its code, kind and names. The object is a part of a topology if possible, so that the acceptance
follows a VM to another host, and otherwise the topology or the host.

Every row also has a digest of the message, which decides if the warning states no facts or the row is older
than release 0.12.0.

`api/standing_warnings.py` decides which warnings can be accepted, and `intent/reports/acceptances.py` stores
the acceptances.
"""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Concern:
    """The facts that matter in a warning.

    - `kind` tells apart the warnings that share a code.
    - `names` lists the affected things. A warning that gains a name concerns something else.
    - `extent` is a figure that grows as the problem gets worse.
    - `margin` is the amount by which a measured extent may grow without counting as worse.
    """

    kind: str = ""
    names: tuple[str, ...] = ()
    extent: float = 0
    margin: float = 0

    def covers(self, present: Concern) -> bool:
        """Check whether the present facts are the same as these, or better."""
        is_same_subject = present.kind == self.kind and set(present.names) <= set(self.names)
        return is_same_subject and present.extent <= self.extent + self.margin


def concerning(kind: str, *names: object, extent: float = 0, margin: float = 0) -> Concern:
    """Return the facts of a warning. Acceptances store `kind` and `names`, so keep them in later releases."""
    return Concern(kind, tuple(map(str, names)), extent, margin)
