"""The input for the flows that apply a denial to a sender that NAT hides from the receiver."""

from typing import Final, NamedTuple

from vswitchctl.model.state.owner import Owner
from vswitchctl.model.switch import AclRule

FEATURE: Final = "hairpin"

OF_HOST: Final = 0
"""The address of a port forward that listens on the addresses of this host."""


class Check(NamedTuple):
    """The ACL set of a receiver, with its conntrack zone. `port` is 0 if NAT keeps the port."""

    acl_set: int
    port: int
    zone: int


class Entrance(NamedTuple):
    """A floating IP, or a port forward with its `protocol` and its `ports` as values and masks.

    `zone` is the conntrack zone of its router, and `tenants` has the tenants that this router serves.
    """

    owner: Owner
    zone: int
    tenants: frozenset[str]
    address: int
    checks: tuple[Check, ...]
    protocol: int = 0
    ports: tuple[tuple[int, int], ...] = ()


class Senders(NamedTuple):
    """The endpoints behind a NAT router, or else those of an adopted network with its `link` to the host."""

    owner: Owner
    tenants: frozenset[str]
    router: int = 0
    link: Owner | None = None


class Hairpin(NamedTuple):
    """The checks of one bridge. `rules` pairs each rule with the number of its ACL set."""

    senders: tuple[Senders, ...]
    entrances: tuple[Entrance, ...]
    host_addresses: tuple[int, ...]
    rules: tuple[tuple[int, AclRule], ...]


def denies_by_name(rule: AclRule) -> bool:
    """Check whether a rule denies certain senders, rather than all that no earlier rule has allowed."""
    if rule.allow or rule.peers is None:
        return False
    return all(term.mask for term in rule.peers if term.family == 4)
