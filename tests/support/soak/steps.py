"""Registers the kinds of steps, and deals them from shuffled decks so that every kind occurs."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from fnmatch import fnmatch
from random import Random


@dataclass(frozen=True)
class Kind:
    """A kind of step. A deck has `copies` cards of it."""

    name: str
    function: Callable
    copies: int


OPERATIONS: list[Kind] = []
FAULTS: list[Kind] = []
SCENARIOS: list[Kind] = []


def registering(kinds: list[Kind], copies: int) -> Callable:
    """Return a decorator that adds a function to `kinds` under the function's name."""

    def register(function):
        kinds.append(Kind(function.__name__, function, copies))
        return function

    return register


def operation(copies: int = 1) -> Callable:
    """Register a function that takes the site, makes its random choices and returns a list of requests.

    The requests are functions without arguments. They run at the same time in other threads, and must
    tolerate any fault.
    """
    return registering(OPERATIONS, copies)


def fault(copies: int = 1) -> Callable:
    """Register a function that takes the site and breaks a part of it with `Site.break_host`."""
    return registering(FAULTS, copies)


def scenario(copies: int = 1) -> Callable:
    """Register a function that takes a healthy site and has a whole round to itself."""
    return registering(SCENARIOS, copies)


def shuffled(kinds: Sequence[Kind], rng: Random) -> list[Kind]:
    cards = [kind for kind in kinds for _ in range(kind.copies)]
    return rng.sample(cards, len(cards))


def deal(kinds: Sequence[Kind], rng: Random) -> Iterator[Kind]:
    """Yield the cards of a shuffled deck, and shuffle it again whenever it is used up."""
    while True:
        yield from shuffled(kinds, rng)


@dataclass(frozen=True)
class Selection:
    """The kinds of steps of one run."""

    operations: Sequence[Kind]
    faults: Sequence[Kind]
    scenarios: Sequence[Kind]


def matching(kinds: Sequence[Kind], patterns: Sequence[str]) -> list[Kind]:
    return [kind for kind in kinds if any(fnmatch(kind.name, pattern) for pattern in patterns)]


def select(only: Sequence[str], without: Sequence[str]) -> Selection:
    """Select kinds by patterns.

    `only` limits the operations if it names one of them. It limits the faults and the scenarios together if
    it names one of these.
    """
    names = [kind.name for kind in (*OPERATIONS, *FAULTS, *SCENARIOS)]
    for pattern in (*only, *without):
        if not any(fnmatch(name, pattern) for name in names):
            raise ValueError(f"no kind of step matches '{pattern}'. Choose from: {', '.join(names)}")

    def chosen(kinds):
        return [kind for kind in matching(kinds, only) or kinds if not matching([kind], without)]

    operations, events = chosen(OPERATIONS), chosen([*FAULTS, *SCENARIOS])
    if not operations:
        raise ValueError("all operations are left out. Keep at least one of them")
    return Selection(
        operations=operations,
        faults=[kind for kind in events if kind in FAULTS],
        scenarios=[kind for kind in events if kind in SCENARIOS],
    )
