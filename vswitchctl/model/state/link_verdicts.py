"""These types say which of a host's links, tunnels and uplinks are unusable, and why."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import NamedTuple

from vswitchctl.model.state.flapping import FlappingLink
from vswitchctl.model.state.resources import PortKey


class Symptom(Enum):
    DOWN = auto()
    """The port has no carrier, or its BFD session is down."""
    SILENT = auto()
    """The uplink has a carrier, but its probes get no reply, although the LAN works for another host."""
    FLAPPING = auto()
    """The port works, but has failed repeatedly, and another path exists."""


class PortVerdict(NamedTuple):
    """The reason why a port is unusable. If `networks` names any, the port still works in the others."""

    symptom: Symptom
    networks: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True)
class LinkVerdicts:
    """The verdicts on a host's ports. A port that works, or is still starting up, has none."""

    by_port: Mapping[PortKey, PortVerdict] = field(default_factory=dict)
    flapping: tuple[FlappingLink, ...] = ()
    """The links that have failed repeatedly, including those that are in use as the last path."""

    def is_usable(self, port: PortKey, network: str = "") -> bool:
        """Check whether a port can carry a network. Without `network`, check whether it can carry any."""
        verdict = self.by_port.get(port)
        if verdict is None:
            return True
        return bool(verdict.networks) and network not in verdict.networks

    def ports_with(self, symptom: Symptom) -> frozenset[PortKey]:
        return frozenset(port for port, verdict in self.by_port.items() if verdict.symptom is symptom)
