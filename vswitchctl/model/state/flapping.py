"""Describe a link, a tunnel or an uplink that has failed repeatedly."""

from typing import NamedTuple

from vswitchctl.model.state.resources import PortKey


class LinkId(NamedTuple):
    """`ends` is the `link_key` of a link or a tunnel, or the sorted names of an uplink and its bridge."""

    topology: str
    ends: tuple[str, str]


class FlappingLink(NamedTuple):
    """A link that is down or has not finished its wait, after several failures in a row.

    - `network` is empty unless only one network of an uplink flaps.
    - `ports` are the link's ports on this host.
    - `wait` is the length of the wait in seconds, or of the next wait while the link is down.
    - `until` is the monotonic time at which the wait ends, or None while the link is down.
    - `is_needed` is true if the link is in use nevertheless, because some traffic had no other path.
    """

    link: LinkId
    network: str
    ports: tuple[PortKey, ...]
    flaps: int
    wait: float
    until: float | None
    is_needed: bool
