"""Format the values of objects for tables and detailed views."""

from enum import StrEnum
from math import log2
from typing import Any, Final

from pydantic import BaseModel
lazy from rich.text import Text

from vswitchctl.cli.common.output import status_text
lazy from vswitchctl.model.views.inventory import TopologyView
lazy from vswitchctl.model.views.objects import NatView

MAX_EXACT_COUNT: Final = 2**32
"""The largest address count that a table shows exactly. Larger counts are shown as a power of two."""


def cell(value: object) -> str | Text:
    """Format a value for a table cell. Status and health values are coloured."""
    return status_text(value) if isinstance(value, StrEnum) else plain_text(value)


def plain_text(value: object) -> str:
    if isinstance(value, BaseModel):
        return settings_text(value)
    if isinstance(value, dict):
        return ", ".join(f"{name}={plain_text(text)}" for name, text in value.items())
    if isinstance(value, tuple | list):
        return ", ".join(map(plain_text, value))
    if isinstance(value, float):
        return f"{value:.2f}"
    if isinstance(value, bool):
        return "yes" if value else "no"
    return "" if value is None else str(value)


def settings_text(settings: BaseModel) -> str:
    """Format a group of settings, such as a QoS profile, on one line. Omit default values.

    An example result is 'max_rate in=10mbit out=20mbit, dscp 46'.
    """
    data: dict[str, Any] = settings.model_dump(mode="json", exclude_defaults=True, exclude={"description"})
    texts = []
    for name, value in data.items():
        if isinstance(value, dict):
            text = " ".join(f"{key}={item}" for key, item in value.items())
        else:
            text = plain_text(value)
        texts.append(f"{name} {text}")
    return ", ".join(texts)


def generation_text(view: TopologyView) -> object:
    """Format a topology's version number (generation) for a table.

    If this host has applied version 3 but the latest version is 4, the result is '3 of 4'.
    """
    if view.applied == view.generation or view.status == "in-sync":
        return view.generation
    return f"{view.applied} of {view.generation}"


def count_text(count: int) -> str:
    """Format an address count. A huge count, as in an IPv6 subnet, is rounded to a power of two."""
    return str(count) if count <= MAX_EXACT_COUNT else f"~2^{log2(count):.0f}"


def nat_target_text(view: NatView) -> str:
    return view.target or plain_text(view.networks)


def vm_status(view: Any) -> object:
    """Return the status of a VM's first out-of-sync NIC, or 'in-sync' if all its NICs are in sync.

    Return 'not declared' if none of the NICs is in a topology.
    """
    statuses = [nic.status for nic in view.nics if nic.status is not None]
    for status in statuses:
        if status != "in-sync":
            return status
    return statuses[0] if statuses else "not declared"
