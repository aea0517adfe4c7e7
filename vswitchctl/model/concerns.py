"""The facts of a warning, by which it is merged with others and accepted, whatever its words are."""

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
