"""Decode, with os-ken, the actions that only other programs install, into the syntax of ovs-actions(7)."""

from collections.abc import Callable
from typing import Any

from os_ken.ofproto import ofproto_v1_4_parser as parser

from vswitchctl.drivers.openflow.session import PROTOCOL_ERRORS
from vswitchctl.pipeline.decode_actions import controller_text, subfield_text
from vswitchctl.pipeline.field_catalog import ALL_FIELDS, canonical_name
from vswitchctl.pipeline.field_text import short_port_text
from vswitchctl.pipeline.fields import IN_PORT_NXM


def foreign_action_text(action: bytes) -> str | None:
    """Return the text of one action, or None if it is unknown or invalid."""
    try:
        parsed = parser.OFPAction.parser(action, 0)
        describe = _TEXTS.get(type(parsed).__name__)
        return None if describe is None else describe(parsed)
    except (*PROTOCOL_ERRORS, KeyError):
        return None


def _subfield(name: str, offset: int, width: int) -> str:
    field = IN_PORT_NXM if name == "in_port_nxm" else ALL_FIELDS[canonical_name(name)]
    return subfield_text(field, offset, width)


def _packed_subfield(name: str, packed: int) -> str:
    return _subfield(name, offset=packed >> 6, width=(packed & 0x3F) + 1)


def _stack_operand(action: Any) -> str:
    # os-ken calls the last number `end`, but it is the width (nx_action_stack in ofp-actions.c).
    return _subfield(action.field, action.start, width=action.end)


def _sample(action: Any) -> str:
    names = ("probability", "collector_set_id", "obs_domain_id", "obs_point_id")
    arguments = [f"{name}={getattr(action, name)}" for name in names]
    if hasattr(action, "sampling_port"):
        arguments.append(f"sampling_port={short_port_text(action.sampling_port)}")
    return f"sample({','.join(arguments)})"


def _fin_timeout(action: Any) -> str:
    return f"fin_timeout(idle_timeout={action.fin_idle_timeout},hard_timeout={action.fin_hard_timeout})"


_TEXTS: dict[str, Callable[[Any], str]] = {
    # Open vSwitch implements neither the copying of TTLs nor PBB, so these four have their OpenFlow names.
    "OFPActionCopyTtlOut": lambda _: "copy_ttl_out",
    "OFPActionCopyTtlIn": lambda _: "copy_ttl_in",
    "OFPActionPushPbb": lambda action: f"push_pbb:{action.ethertype:#06x}",
    "OFPActionPopPbb": lambda _: "pop_pbb",
    "OFPActionPushMpls": lambda action: f"push_mpls:{action.ethertype:#06x}",
    "OFPActionPopMpls": lambda action: f"pop_mpls:{action.ethertype:#06x}",
    "OFPActionSetMplsTtl": lambda action: f"set_mpls_ttl({action.mpls_ttl})",
    "OFPActionDecMplsTtl": lambda _: "dec_mpls_ttl",
    "OFPActionSetNwTtl": lambda action: f"mod_nw_ttl:{action.nw_ttl}",
    "NXActionController": lambda action: controller_text(action.max_len, action.controller_id, action.reason),
    "NXActionDecTtlCntIds": lambda action: f"dec_ttl({','.join(map(str, action.cnt_ids))})",
    "NXActionExit": lambda _: "exit",
    "NXActionFinTimeout": _fin_timeout,
    "NXActionNote": lambda action: f"note:{bytes(action.note).hex('.')}",
    "NXActionOutputReg2": lambda action: f"output:{_packed_subfield(action.src, action.ofs_nbits)}",
    "NXActionPopQueue": lambda _: "pop_queue",
    "NXActionResubmit": lambda action: f"resubmit:{short_port_text(action.in_port)}",
    "NXActionSample": _sample,
    "NXActionSample2": _sample,
    "NXActionStackPop": lambda action: f"pop:{_stack_operand(action)}",
    "NXActionStackPush": lambda action: f"push:{_stack_operand(action)}",
}
"""The text of each action, by the name of its class in os-ken."""
