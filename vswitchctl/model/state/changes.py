"""The data types for planned changes to a host's resources, and for changes that failed."""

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

    - `key` identifies the resource. For a flow, the key is (bridge, FlowKey).
    - `desired` is the resource's new configuration, or None for a removal.
    - `observed` is the resource's current configuration, or None for an addition.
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
    """A change that could not be applied to the host, with its error message.

    The failure affects only the topology object, such as a link, that needed the change.
    """

    change: Change
    message: str
    retryable: bool = True
