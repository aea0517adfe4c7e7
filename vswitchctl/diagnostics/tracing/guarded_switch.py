"""Keep a trace from making the local Open vSwitch abort on the flows of a user's controller.

The assertion in recirc_alloc_id__ (ofproto-dpif-rid.c) can fail if a packet with an action set is
recirculated. The flows of vswitchctl never write to the action set.
"""

import re
import time
from collections.abc import Sequence
from struct import Struct
from typing import Final

from vswitchctl.drivers.openflow.foreign_actions import foreign_action_text
from vswitchctl.drivers.openflow.observed import records
from vswitchctl.drivers.unixctl import Unixctl
from vswitchctl.errors import UserError
from vswitchctl.model.flow import CountedFlow, Flow
from vswitchctl.pipeline.decode import describe
from vswitchctl.pipeline.decode_actions import actions_text
from vswitchctl.reconcile.first_pass import wait_for_first_pass
from vswitchctl.reconcile.handle import LoopHandle

_RECIRCULATING: Final = re.compile(r"\b(ct(?=\()|pop_mpls|pause|action:\w+)")
"""The actions that set `freezing` in ofproto-dpif-xlate.c. Some, such as `decap`, are not decoded."""

_HAS_HASH: Final = re.compile(r",dp_hash=0x[1-9a-f][0-9a-f]*$")
"""A select group recirculates only a packet whose hash is 0."""

_INSTRUCTIONS: Final = slice(14, None)
_TYPE_AND_LENGTH: Final = Struct(">HH")
_WRITE_ACTIONS: Final = 3
"""The type of the instruction OFPIT_WRITE_ACTIONS (OpenFlow 1.4.1 section 7.2.3)."""


class GuardedSwitch:
    """Runs the commands of one request. It reads the flows of each controller's bridge once."""

    def __init__(self, loop: LoopHandle, appctl: Unixctl) -> None:
        self._loop = loop
        self._appctl = appctl
        self._safe = set[tuple[str, bool]]()
        self._flows: dict[str, list[CountedFlow]] = {}
        self.read_at: dict[str, float] = {}

    def flows(self, bridge: str) -> list[CountedFlow]:
        if bridge not in self._flows:
            self.read_at[bridge] = time.monotonic()
            self._flows[bridge] = list(self._loop.at(bridge).openflow.dump(bridge))
        return self._flows[bridge]

    def datapath_id(self, bridge: str) -> int | None:
        return self._loop.at(bridge).openflow.datapath_id(bridge)

    def run(self, *command: str) -> str:
        self._check(*command)
        return self._appctl(*command)

    def many(self, commands: Sequence[Sequence[str]]) -> list[str | UserError]:
        for command in commands:
            self._check(*command)
        return self._appctl.many(commands)

    def _check(self, command: str, *arguments: str) -> None:
        if not command.startswith("ofproto/trace"):
            return
        bridge, packet = arguments[:2]
        spec = wait_for_first_pass(self._loop).desired.ovs.bridges.get(bridge)
        has_hash = bool(_HAS_HASH.search(packet))
        if spec is None or not spec.controller or (bridge, has_hash) in self._safe:
            return
        if action := self._find_fatal_action(bridge, has_hash):
            raise UserError(
                f"cannot trace through bridge {bridge}, because its flows combine write_actions with "
                f"{action}, which can make Open vSwitch abort",
                "apply the actions instead of writing them to the action set",
            )
        self._safe.add((bridge, has_hash))

    def _find_fatal_action(self, bridge: str, has_hash: bool) -> str:
        openflow = self._loop.at(bridge).openflow
        distinct = {flow.value[_INSTRUCTIONS]: flow for flow in self.flows(bridge)}
        if not any(map(_writes_actions, distinct)):
            return ""
        flows = [Flow(flow.key, flow.value) for flow in distinct.values()]
        texts = [describe(flow, foreign_action_text).actions_text for flow in flows]
        for group in openflow.groups(bridge):
            if group.type == "select" and not has_hash:
                return "a select group"
            texts += [actions_text(bucket.actions, foreign_action_text) for bucket in group.buckets]
        found = _RECIRCULATING.search(",".join(texts))
        return found[0] if found else ""


def _writes_actions(instructions: bytes) -> bool:
    heads = records(instructions, _TYPE_AND_LENGTH, "ofp_instruction", length_index=1)
    return any(kind == _WRITE_ACTIONS for _, _, (kind, _) in heads)
