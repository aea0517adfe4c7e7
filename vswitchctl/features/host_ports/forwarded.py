"""Keep the packets that the host forwards out of its ports, where they would count as the host's own.

A host that masquerades its containers gives their packets the address of a host port, and neither the switch
nor a classic BPF program can then recognise them. The nftables table `vswitchctl-host-ports` therefore drops
what the host forwards into such a port, unless its node has `admit_forwarded`. A held copy
(`drivers/through_host/held_copy.py`) keeps the rules through `nft flush ruleset`, also while the daemon is
stopped.
"""

import math
from collections.abc import Iterable, Mapping

from vswitchctl.drivers.through_host.cleanup import remove_table
from vswitchctl.drivers.through_host.held_copy import HeldCopy
from vswitchctl.drivers.through_host.table import HOST_PORTS, Table
from vswitchctl.model.document.node_index import nodes_of_type
from vswitchctl.model.document.nodes import HostPort
from vswitchctl.model.document.placement import is_here, placement
from vswitchctl.model.entity_id import interface_id
from vswitchctl.model.state.resources import Owner
from vswitchctl.reconcile.host_setting import HostSetting, Problem, SettingInputs, Wanted


def _rules(devices: Iterable[str]) -> str:
    """Return the table. It has no `ct` match, which would make Linux track all packets of the host."""
    drops = "".join(f'oifname "{device}" drop\n' for device in sorted(devices))
    return f"chain forward {{\ntype filter hook forward priority filter; policy accept;\n{drops}}}"


class ForwardedPackets(HostSetting[str, bool]):
    """Drops what the host would forward into a host port.

    Each device is an item, whose value says whether it is closed. An open one is an item too, so that `apply`
    waits until its rule is gone.
    """

    name = "the rules that keep forwarded packets out of the host ports"
    check_interval = 10.0  # Another program may change the table, although the held copy then still applies.
    awaits_removal = True
    needs_only_bridges = True

    def __init__(self) -> None:
        self._table = Table(HOST_PORTS)
        self._copy = HeldCopy(self._table, omitted=())
        self._may_exist = True  # An earlier daemon may have left the table.

    def desired(self, inputs: SettingInputs) -> dict[str, Wanted[bool]]:
        wanted = {}
        for stored in inputs.intent.values():
            topology = stored.topology
            for name, node in nodes_of_type(topology, HostPort).items():
                is_local = is_here(placement(topology).get(name, ""), inputs.host, stored.home)
                if is_local:
                    for device in node.interfaces:
                        owner = Owner(topology.name, interface_id(name, device))
                        wanted[device] = Wanted(not node.admit_forwarded, owner)
        return wanted

    def apply(self, difference: Mapping[str, bool | None], inputs: SettingInputs) -> dict[str, Problem]:
        devices = [device for device, is_closed in difference.items() if is_closed]
        if devices:
            self._may_exist = True
            self._table.load(_rules(devices))
            self._copy.update()
        elif self._may_exist:
            remove_table(HOST_PORTS)
            self._copy.close()
            self._may_exist = False
        return {}

    def poll(self) -> float:
        """Try again at once if another program has changed some rule while the copy was made."""
        return 0.0 if self._may_exist and self._table.contents and self._copy.is_due() else math.inf
