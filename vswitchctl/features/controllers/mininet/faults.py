"""Report the switches of a running Mininet that are not connected to their controller."""

from collections import Counter
from collections.abc import Iterator, Mapping
from functools import cache
from typing import Final

from vswitchctl.features.controllers.disconnection import (
    LOOPBACK,
    NOT_LISTENING,
    Explanation,
    explain_other_port,
    explain_versions,
)
from vswitchctl.features.controllers.mininet.observe import Controller, Switch
from vswitchctl.features.controllers.socket_tables import count_connections, is_listening
from vswitchctl.model.document.controllers import NO_CONTROLLER
from vswitchctl.model.faults import Fault
from vswitchctl.model.views.health import Health

_START: Final = "Start one, for example with: ryu-manager ryu.app.simple_switch_13"


def list_disconnected(switches: Mapping[str, Switch]) -> Iterator[Fault]:
    bridge_counts = Counter(
        controller.address for switch in switches.values() for controller in switch.controllers
    )
    explain = cache(_explain)  # The switches of a lab are usually alike.
    for name, switch in switches.items():
        explanations = [
            explain(controller, switch.protocols, bridge_counts[controller.address])
            for controller in switch.controllers
        ]
        known = [explanation for explanation in explanations if explanation]
        if not known or len(known) < len(explanations):  # One controller is enough.
            continue
        address = switch.controllers[0].address
        cause, remedy = known[0]
        yield Fault(
            Health.DEGRADED,
            f"bridge {name} is not connected to its controller {address}, because {cause}",
            remedy,
            cause=f"controller:{address}:{cause}",
            kind="switch",
            name=name,
            condition=NO_CONTROLLER,
        )


def _explain(controller: Controller, protocols: tuple[str, ...], bridge_count: int) -> Explanation | None:
    """Return None if the bridge may be connected. The sockets come first, as its row can be old."""
    address = controller.address
    if not address.startswith(LOOPBACK):
        return _explain_by_row(controller)
    try:
        is_started = is_listening(address)
    except ValueError:  # Open vSwitch stores any text as a target.
        return Explanation("that is not a valid address", "Correct the address")
    if not is_started:
        return explain_other_port(address) or Explanation("nothing listens there", _START)
    if count_connections(address) >= bridge_count or controller.is_connected:
        return None
    versions = explain_versions(address, protocols, controller.error) if protocols else None
    if versions is None and controller.error not in NOT_LISTENING:
        return Explanation(f"the controller has ended the connection ({controller.error})", "Read its log")
    return versions


def _explain_by_row(controller: Controller) -> Explanation | None:
    if controller.is_connected or not controller.error:
        return None
    return Explanation(
        f"it cannot reach that address ({controller.error})",
        "A sandbox has no way to other computers, so run the controller in it, at 127.0.0.1",
    )
