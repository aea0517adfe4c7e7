"""The API view of an OpenFlow flow."""

from typing import Literal

from pydantic import Field, PrivateAttr

from vswitchctl.model.views.common import (
    OnHost,
)
from vswitchctl.model.views.flow_query import FlowPlace
from vswitchctl.model.views.flow_structure import ActionView, Value, action_list, match_fields

Octets = bytes
"""An alias of the type `bytes`, for classes in which a field named `bytes` hides the built-in type."""


class FlowView(OnHost):
    """An OpenFlow flow, as the API returns it.

    `match` and `actions` use the syntax of ovs-ofctl(8). `words` describes the flow in plain English. By
    default, the API returns all fields except `match_fields` and `action_list`.
    """

    bridge: str = ""
    table: str = Field(
        "",
        description=(
            "The name of the OpenFlow table, or the table number if vswitchctl does not use the table."
        ),
    )
    table_id: int = 0
    priority: int = 0
    match: str = ""
    actions: str = ""
    match_fields: dict[str, Value] = Field(
        default_factory=dict,
        description=(
            "The value of each match field, if the request has `structured`. An address, and a value with a "
            "mask, are strings."
        ),
    )
    action_list: tuple[ActionView, ...] = Field(
        (), description="The actions as objects, if the request has `structured`."
    )
    words: str = Field(
        "",
        description=(
            "The match and the actions of the flow, with the names of networks, ports and tables instead "
            "of numbers."
        ),
    )
    cookie: str = ""
    entity: str = Field(
        "",
        description=(
            "The topology object that the flow belongs to, as 'topology/kind/name'. Empty if the "
            "object is unknown."
        ),
    )
    rule: int = Field(
        0,
        description=(
            "The number of the ACL rule, route, floating IP or port forward that the flow implements, "
            "starting at 1. The value is 0 for all other flows."
        ),
    )
    source: str | None = Field(
        None,
        description=(
            "The location of the flow's rule in the topology file, as 'file:line'. If the flow does "
            "not come from a rule, this field gives the location of the topology object that the flow "
            "belongs to. Null if the location is unknown."
        ),
    )
    installed_by: tuple[str, ...] = Field(
        (),
        description=(
            "The line of the app that has sent the flow and the lines of its callers, as 'file:line'. Empty "
            "unless the app is running under `app run`."
        ),
    )
    earlier_run: bool = Field(
        False, description="True if the flow is older than the app that `app run` is running."
    )
    packets: int = 0
    bytes: int = 0
    packets_per_second: float | None = Field(
        None,
        description=(
            "The traffic rate of the flow during the measurement window. Null unless the request has "
            "the parameter `window`."
        ),
    )
    bytes_per_second: float | None = Field(
        None,
        description=(
            "The traffic rate of the flow during the measurement window. Null unless the request has "
            "the parameter `window`."
        ),
    )
    age: float = Field(0.0, description="The number of seconds since the flow was added.")
    idle_timeout: int = 0
    hard_timeout: int = 0
    flags: tuple[str, ...] = Field((), description="The flags of the flow, such as `send_flow_rem`.")
    drift: Literal["", "missing", "differs", "stale"] = Field(
        "",
        description=(
            "The difference between the installed flow and the required flow, if the request has "
            "source=diff. `missing` means that a required flow is not installed. `differs` means that "
            "the installed flow differs from the required flow. `stale` means that an installed flow "
            "is no longer required."
        ),
    )
    _match: Octets = PrivateAttr(b"")

    @property
    def place(self) -> FlowPlace:
        # The priority is negated, so that the highest priority sorts first.
        return self.bridge, self.table_id, -self.priority, self._match

    def structured(self) -> FlowView:
        """Return a copy that has the match and the actions as structured values too."""
        values = {"match_fields": match_fields(self.match), "action_list": action_list(self.actions)}
        return self.model_copy(update=values)

    def at(self, match: Octets) -> FlowView:
        """Store the flow's encoded match for use as a sort key, and return `self`."""
        self._match = match
        return self
