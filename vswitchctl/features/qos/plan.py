"""Refuse queues of uplinks that would replace the host's own qdisc, or guarantee more than the link speed."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping

from vswitchctl.compiler.wiring import datapath_type
from vswitchctl.errors import Conflict
from vswitchctl.features.qos.guaranteed_rates import QueuedPort, attachments, may_have_queues, queued_ports
from vswitchctl.model.state.queue import rate_text
from vswitchctl.model.state.resources import Facts, ObservedOvs
from vswitchctl.model.topology import Topology, Uplink


def refuse_uplink_queues(
    here: Topology,
    facts: Facts,
    ovs: ObservedOvs,
    qdiscs: Callable[[], Mapping[str, str]],
    speeds: Callable[[Collection[str]], Mapping[str, int]],
) -> None:
    """Raise Conflict; nothing was touched.

    here: the part of the topology on this host. qdiscs: device -> the kind of qdisc that it was given, for
    what it sends. speeds: of devices, in bit/s, without those that do not report it.
    """
    if not may_have_queues(here):
        return
    ends = attachments(here)
    ports = {
        device: port
        for port in queued_ports(here, lambda one: datapath_type(one, facts) == "system", ends, ends)
        if isinstance(node := here.nodes.get(port.end), Uplink)
        for device in node.interfaces
    }
    if not ports:
        return
    given, fast = qdiscs(), speeds(ports.keys())
    queued = {
        device
        for key, spec in ovs.owned.ports.items()
        if spec.queues is not None
        for device in spec.devices(key.name)
    }
    for device, port in ports.items():
        if device in given and device not in queued:
            raise Conflict(
                (
                    f"nodes/{port.end}: vswitchctl cannot create queues on device '{device}' without "
                    f"replacing the existing egress qdisc ({given[device]})"
                ),
                (
                    f"delete the qdisc with 'tc qdisc del dev {device} root', or remove 'rate' and "
                    "'min_rate' from the topology"
                ),
            )
        _refuse_too_much(device, port, fast.get(device, 0))


def _refuse_too_much(device: str, port: QueuedPort, speed: int) -> None:
    wanted = max(port.rate, port.promised)
    if speed and wanted > speed:
        message = (
            f"nodes/{port.end}: the uplink's rate is {rate_text(wanted)}, but the link speed of device "
            f"'{device}' is only {rate_text(speed)}"
            if port.rate == wanted
            else (
                f"nodes/{port.end}: the guaranteed rates on this uplink add up to {rate_text(wanted)}, but "
                "the "
                f"link speed of device '{device}' is only {rate_text(speed)}"
            )
        )
        raise Conflict(message, "lower the rates, or connect the device to a faster port")
