"""Claims of topologies on hosts: no two may have the same device, conntrack zone or VNI. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from vswitchctl.errors import Conflict
from vswitchctl.intent.allocation import claims
from vswitchctl.intent.rows import Part
from vswitchctl.intent.tables import CLAIMS
from vswitchctl.model.document.placement import HOME, UDP_PORTS
from vswitchctl.model.topology import Topology


class Claims(dict[tuple[str, str], Part]):
    """Claims of topologies: (host, what) -> its row."""

    @classmethod
    def of(cls, topologies: Iterable[Part]) -> Claims:
        rows = (row for topology in topologies for row in topology.parts[CLAIMS].values())
        return cls(((row.columns["host"], row.columns["device"]), row) for row in rows)

    def zones(self, home: str) -> set[tuple[str, int]]:
        """(host, conntrack zone); the host is HOME where it is `home`."""
        return {(HOME if host == home else host, zone) for host, zone in self._of("zone")}

    def vnis(self) -> set[int]:
        return {vni for _, vni in self._of("vni")}

    def _of(self, wanted: str) -> Iterator[tuple[str, int]]:
        for host, what in self:
            kind, _, number = what.partition(":")
            if kind == wanted:
                yield host, int(number)


def check_claims(topology: Topology, home: str, others: Claims) -> None:
    """Raises Conflict where a device is claimed by another topology too, or twice by this one."""
    own: dict[tuple[str, str], str] = {}
    for place, what, entity in claims(topology):
        host = place or home
        if (host, what) in own:
            raise Conflict(
                (
                    f"topology '{topology.name}' uses {_spoken(what)} twice: for {own[host, what]} and for "
                    f"{entity}"
                ),
                _another(what, entity),
            )
        own[host, what] = entity
        taken = others.get((host, what))
        if taken is not None:
            raise Conflict(
                (
                    f"topology '{taken.columns['topology']}' already uses {_spoken(what)} on host "
                    f"'{host}' for its object {taken.columns['entity']}. Topology '{topology.name}' "
                    f"cannot use the same resource for its object {entity}"
                ),
                ", or ".join(
                    (_another(what, entity), f"destroy topology '{taken.columns['topology']}' first")
                ),
            )


def _spoken(what: str) -> str:
    kind, _, name = what.partition(":")
    if kind in UDP_PORTS:
        return f"UDP port {name} for {kind} tunnels"
    if kind == "openflow":
        return f"the bridge that accepts OpenFlow connections at address {name}"
    if kind == "libvirt":
        return f"the libvirt network name '{name}'"
    return f"network namespace '{name}'" if kind == "netns" else f"device '{name}'"


def _another(what: str, entity: str) -> str:
    """The remedy for a claim that is taken."""
    if what.partition(":")[0] in UDP_PORTS:
        return (
            "give the link or overlay another 'port' (all tunnels of a host that use the same UDP port "
            "must be on one bridge)"
        )
    if what.startswith("openflow:"):
        return f"give {entity} another 'openflow' address"
    if what.startswith("libvirt:"):
        return f"give {entity} another libvirt network name with 'libvirt: NAME'"
    return f"rename {entity}"
