"""Reports of hosts on migrated guests, which left the host of their file. No I/O."""

from __future__ import annotations

from typing import NamedTuple


class Move(NamedTuple):
    """A host's report that a node has migrated to another one.

    number: of the node's migrations, from 1. base: the bridge that the file linked it to; linked to another
    since, it is where the file says.
    """

    host: str
    topology: str
    node: str
    number: int
    to: str
    base: str


class Arrival(NamedTuple):
    """A host's report that a guest of another host is there, or on its way: the switch-over may follow.

    ported: its port is made already. A guest that runs without one was started, or came, unseen. running: it
    is not only on its way.
    """

    host: str
    topology: str
    node: str
    ported: bool
    running: bool = False
