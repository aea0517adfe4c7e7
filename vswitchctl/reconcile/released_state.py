"""Delete what a bridge has learned or counted under numbers that their holders have released.

A number is, for example, a VLAN tag or a port number. Its holder is the object that uses it.
"""

import re
from collections.abc import Collection
from typing import Final

from vswitchctl.drivers.openflow import OpenFlowDriver
from vswitchctl.errors import ApplyError
from vswitchctl.model.flow import Flow, FlowTable, cookie, with_reset_counts
from vswitchctl.model.state.holders import BridgeHolders, NumberKind
from vswitchctl.pipeline.cookies import cookie as cookie_of_owner
from vswitchctl.pipeline.cookies import is_learned, without_rule
from vswitchctl.pipeline.decode import describe
from vswitchctl.pipeline.registers import NETWORK, OUT_PORT
from vswitchctl.pipeline.tables import AUDIT_RECORD, BPDUS, L2_LEARNED, LEARNED_IDS, REFUSED_MACS, RULE_TABLES
from vswitchctl.reconcile.flow_replica import FlowReplica

_NUMBER: Final = r"(0x[0-9a-f]+|\d+)"
_TAG: Final = re.compile(rf"\b{NETWORK.field.name}={_NUMBER}")
_PORT: Final = re.compile(rf"\b{OUT_PORT.field.name}={_NUMBER}|load:{_NUMBER}->{OUT_PORT.field.name}\[")


def _contains(pattern: re.Pattern[str], text: str, numbers: Collection[int]) -> bool:
    """Check whether the pattern finds one of the numbers in the text of a flow."""
    for match in pattern.finditer(text):
        # Each alternative of a pattern has one group, so the last group that matched holds the number.
        digits = match[match.lastindex or 0]
        if int(digits, base=0) in numbers:  # Base 0 accepts both decimal and hexadecimal numbers.
            return True
    return False


class ReleasedState:
    """The state of one bridge that belongs to former holders."""

    def __init__(
        self,
        openflow: OpenFlowDriver,
        replica: FlowReplica,
        bridge: str,
        released: BridgeHolders,
        current: BridgeHolders,
    ) -> None:
        self._openflow = openflow
        self._replica = replica
        self._bridge = bridge
        self._released = released
        self._current = current

    def clear(self) -> None:
        """Delete the learned flows and reset the counters. Raises Unreachable or ApplyError."""
        self._delete_learned_flows()
        self._reset_meters()
        self._reset_hit_counts()

    def _released_numbers(self, kind: NumberKind) -> set[int]:
        return {number for its_kind, number in self._released if its_kind == kind}

    def _reassigned(self, kind: NumberKind) -> set[int]:
        """Return the released numbers that already have a new holder."""
        return {number for number in self._released_numbers(kind) if (kind, number) in self._current}

    def _tables_to_search(self, tags: set[int], ports: set[int], audits: set[int]) -> set[int]:
        """Return the tables in which the bridge may have learned flows under the given numbers."""
        tables = {AUDIT_RECORD.id} if audits else set()
        if tags:
            tables |= LEARNED_IDS - {AUDIT_RECORD.id}
        if ports:
            tables |= {REFUSED_MACS.id, BPDUS.id}
            # The MAC table can be large, and the switch itself deletes the entries of a link that is gone
            # (delete_learned in ovs-actions(7)). Search it only if a former owner still has a port.
            port_owners = {holder.owner for (kind, _), holder in self._current.items() if kind == "port"}
            if any(self._released["port", port].owner in port_owners for port in ports):
                tables.add(L2_LEARNED.id)
        return tables

    def _delete_learned_flows(self) -> None:
        tags = self._released_numbers("tag")
        ports = self._released_numbers("port")
        # The entries of an ended audit stay until its number is reused, because the daemon must save them.
        audits = self._reassigned("audit")
        tables = self._tables_to_search(tags, ports, audits)
        if not tables:
            return
        keys = []
        for key, value, *_ in self._openflow.dump_tables(self._bridge, tables):
            if key[0] == AUDIT_RECORD.id:  # The first byte of a key is the table.
                is_released = cookie(value) in audits
            else:
                text = describe(Flow(key, value)).text
                is_released = _contains(_TAG, text, tags) or _contains(_PORT, text, ports)
            if is_released and is_learned(cookie(value)):
                keys.append(key)
        if keys:
            self._change_flows({}, keys, "delete a learned flow")

    def _reset_meters(self) -> None:
        """Write the reassigned meters again, which resets their counters.

        Both datapaths replace a modified meter with a new one (dpif_netdev_meter_set in lib/dpif-netdev.c,
        and dp_meter_create in net/openvswitch/meter.c of Linux). Deleting it would also delete its flows.
        """
        numbers = self._reassigned("meter")
        installed = self._replica.meters(self._bridge).owned if numbers else {}
        meters = {number: installed[number] for number in numbers & installed.keys()}
        if not meters:
            return
        refused = self._openflow.apply_meters(self._bridge, put=meters, present=meters, remove=())
        if refused:
            raise ApplyError(f"the switch refused to reset a meter: {min(refused.values())}")

    def _reset_hit_counts(self) -> None:
        """Reset the counters of the flows that a new holder has taken over because it has the same name."""
        released = {holder.owner: holder for holder in self._released.values()}
        cookies = {
            cookie_of_owner(holder.owner)
            for holder in self._current.values()
            if holder.owner in released and not holder.continues(released[holder.owner])
        }
        if not cookies:
            return
        installed = self._replica.flows(self._bridge).owned
        flows = {key: value for key, value in installed.items() if without_rule(cookie(value)) in cookies}
        resetting = {key: with_reset_counts(value) for key, value in flows.items()}
        self._change_flows(resetting, (), "reset the counters of a flow")
        # Open vSwitch stores the flag with the flow (OFPUTIL_FF_STATE in ofp-flow.h), so remove it again.
        self._change_flows(flows, (), "reset the counters of a flow")
        counted = self._openflow.counts(self._bridge, RULE_TABLES)
        self._openflow.forget_counts(
            [flow_cookie for flow_cookie in counted if without_rule(flow_cookie) in cookies]
        )

    def _change_flows(self, add: FlowTable, remove: Collection[bytes], purpose: str) -> None:
        refused = self._openflow.apply(self._bridge, add, remove)
        if refused:
            raise ApplyError(f"the switch refused to {purpose}: {refused[0].message}")
