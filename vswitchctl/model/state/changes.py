"""The data types for planned changes to a host's resources, and for changes that failed."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from typing import Any

from vswitchctl.model.state.resources import Owner


class Action(StrEnum):
    ADD = "add"
    CHANGE = "change"
    REMOVE = "remove"


class Kind(StrEnum):
    """The kinds of host resources, in creation order. Resources are deleted in reverse order."""

    NAMESPACE = "namespace"
    LINUX_BRIDGE = "linux-bridge"
    VETH = "veth"
    TAP = "tap"
    TUN = "tun"
    BRIDGE = "bridge"
    PORT = "port"
    UNDERLAY = "underlay"
    HOST_PORT = "host-port"
    METER = "meter"
    FLOW = "flow"


@dataclass(frozen=True, slots=True)
class Change:
    """The addition, modification or removal of one resource, such as a port or a flow.

    `key` identifies the resource in the host's state. The key of a flow is (bridge, FlowKey). `desired` and
    `observed` use the types in `model/state/resources.py`. `desired` is None for a removal, and `observed` is
    None for an addition.
    """

    kind: Kind
    action: Action
    key: Any
    owner: Owner
    desired: Any
    observed: Any
    reason: str

    @property
    def name(self) -> str:
        """Return the name of the changed resource for use in messages."""
        return self.key if isinstance(self.key, str) else ":".join(str(part) for part in self.key)


@dataclass(frozen=True, slots=True)
class Failure:
    """A failed change with its error message. Only the change's own topology object is affected."""

    change: Change
    message: str
    retryable: bool = True
