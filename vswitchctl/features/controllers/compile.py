"""Request the stored port numbers on the bridges that belong to a user's controller."""

from vswitchctl.compiler.cache import Step, step
from vswitchctl.compiler.feature_hooks import CompileHooks
from vswitchctl.compiler.inputs import LAYOUT, PORT_NUMBERS
from vswitchctl.compiler.wiring import host_wiring
from vswitchctl.compiler.wiring_builder import Wiring
from vswitchctl.model.state.intent import PortNumbers
from vswitchctl.model.state.resources import PortKey
from vswitchctl.topology.queries.controller_ports import allocate_port_numbers

_complete_numbers = Step(allocate_port_numbers, LAYOUT, PORT_NUMBERS, compare=True)
"""Every write stores all numbers, but another client of the database may add a link without one."""


@step(host_wiring, _complete_numbers, compare=True)
def _requested_numbers(wiring: Wiring, numbers: PortNumbers) -> dict[PortKey, int]:
    requested = {}
    for bridge, peers in numbers.items():
        for peer, number in peers.items():
            key = wiring.ports.get((bridge, peer))
            if key is not None:
                requested[key] = number
    return requested


HOOKS = CompileHooks(ovs_port_fields={"number": _requested_numbers})
