"""Keep the learned addresses of a network in table dns_learned of one bridge."""

import math
import time
from collections.abc import Iterable, Mapping
from ipaddress import ip_address

from vswitchctl.drivers.openflow.driver import OpenFlowDriver
from vswitchctl.errors import ApplyError, Unreachable
from vswitchctl.model.entity_id import EntityId
from vswitchctl.model.flow import Flow, FlowKey, FlowTable, table_id, with_hard_timeout
from vswitchctl.model.state.dns_rules import name_number
from vswitchctl.model.state.owner import Owner
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import load, move
from vswitchctl.pipeline.cookies import LEARNED_RULE, cookie
from vswitchctl.pipeline.encode import Template, Var
from vswitchctl.pipeline.registers import DNS_CANDIDATE, DNS_NAME, DNS_UNLABELLED, NETWORK
from vswitchctl.pipeline.tables import DNS_LEARNED

_TEMPLATES = {
    version: Template(
        DNS_LEARNED,
        100,
        {NETWORK: Var("network"), DNS_CANDIDATE: Var("name"), f.ETH_TYPE: ethertype, field: Var("address")},
        [move(DNS_CANDIDATE, DNS_NAME), load(DNS_UNLABELLED, 1)],
    )
    for version, ethertype, field in ((4, f.ETH_TYPE_IPV4, f.IPV4_DST), (6, f.ETH_TYPE_IPV6, f.IPV6_DST))
}

Expiries = Mapping[tuple[str, str], float]
"""Maps (pattern, address) to the time at which its flow must end."""


class NameFlows:
    """The flows of one network on one bridge. The methods block, and raise Unreachable or ApplyError."""

    def __init__(self, openflow: OpenFlowDriver, bridge: str, network: str, tag: int) -> None:
        self._openflow = openflow
        self._bridge = bridge
        self._tag = tag
        topology, _, entity = network.partition("/")
        self._cookie = cookie(Owner(topology, EntityId(entity)), LEARNED_RULE)

    def change(self, expiries: Expiries) -> None:
        """Add or extend these flows, and delete those whose time has passed."""
        self._require_session()
        flows = self._encode(expiries)
        self._apply(flows, {self._flow(*key).key for key in expiries} - flows.keys())

    def restore(self, expiries: Expiries) -> None:
        """Add the flows that the bridge lacks, and delete all other ones."""
        self._require_session()
        dump = self._openflow.dump_of(self._bridge, [self._cookie])
        installed = {flow.key for flow in dump if table_id(flow.key) == DNS_LEARNED.id}
        flows = self._encode(expiries)
        self._apply({key: flows[key] for key in flows.keys() - installed}, installed - flows.keys())

    def _require_session(self) -> None:
        for error in self._openflow.reach_all([self._bridge], 0.5).values():
            raise Unreachable(error.message)

    def _flow(self, pattern: str, text: str) -> Flow:
        address = ip_address(text)
        template = _TEMPLATES[address.version]
        return template(self._cookie, network=self._tag, name=name_number(pattern), address=int(address))

    def _encode(self, expiries: Expiries) -> FlowTable:
        now = time.monotonic()
        flows = {}
        for entry, expires in expiries.items():
            if expires > now:
                key, value = self._flow(*entry)
                flows[key] = with_hard_timeout(value, math.ceil(expires - now))
        return flows

    def _apply(self, add: FlowTable, remove: Iterable[FlowKey]) -> None:
        keys = list(remove)
        if not add and not keys:
            return
        refused = self._openflow.apply(self._bridge, add, keys)
        if refused:
            raise ApplyError(f"bridge '{self._bridge}' refused a flow: {refused[0].message}")
