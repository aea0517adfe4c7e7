"""The hooks that a feature defines in its `compile.py`. docs/design/compiler.md has an example.

Most hooks are steps (see `cache.py`). A step may read the compiler's inputs, the steps of the engine and the
steps of other features. These dependencies determine the order in which the steps run.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from operator import attrgetter
from typing import Any, Generic, NamedTuple, TypeVar

from vswitchctl.compiler.cache import Value, refuse_hidden_inputs
from vswitchctl.compiler.wiring_builder import UplinkAttachment, WiringBuilder
from vswitchctl.errors import InternalError
from vswitchctl.feature import Hooks, load_hooks
from vswitchctl.model.state.resources import DesiredState, Owner, PortKey, Remark
from vswitchctl.model.switch import Membership, Switch, SwitchNetwork

T = TypeVar("T")
Key = TypeVar("Key")
Draft = TypeVar("Draft")

Memberships = defaultdict[tuple[str, str], list[Membership]]
"""The networks of each port. A key consists of the bridge and the name of the port's peer."""

SwitchNetworks = dict[tuple[str, str], SwitchNetwork]
"""The networks of all bridges. A key consists of the bridge and the name of the network."""


@dataclass(frozen=True)
class Amendment(Generic[Draft]):
    """A change to an unfinished result of the engine. `apply` receives the draft and the value of `data`.

    The amendments of all features are applied in ascending `order`.
    """

    apply: Callable[[Draft, Any], None]
    data: Value[Any]
    order: int = 100

    def __post_init__(self) -> None:
        refuse_hidden_inputs(self.apply)


class MacLocation(NamedTuple):
    """A MAC address that belongs to no interface, and that `bridges` forward to `end` at `switch`."""

    network: str
    mac: int
    end: str
    switch: str
    owner: Owner
    bridges: Collection[str]


@dataclass(frozen=True, kw_only=True)
class CompileHooks(Hooks):
    """A feature's contribution to the desired state of a host. Most new features need only `result`."""

    module = "compile"

    result: Value[Mapping[str, object]] | None = None
    """Maps a bridge to the data that the feature's OpenFlow app reads as `Switch.features[name]`."""

    devices: Amendment[WiringBuilder] | None = None
    """Adds devices and ports, after the engine has added the nodes and links."""
    attach_uplink: Callable[[WiringBuilder, UplinkAttachment], bool] | None = None
    """Returns True if the feature has connected an uplink. Otherwise, the device becomes a plain port."""
    ovs_port_fields: Mapping[str, Value[Mapping[PortKey, object]]] = field(default_factory=dict)
    """Fills fields of `OvsPortSpec`."""

    memberships: Amendment[Memberships] | None = None
    """Adds ports to networks, or changes their memberships."""
    port_fields: Mapping[str, Value[Mapping[str, object]]] = field(default_factory=dict)
    """Fills fields of `SwitchPort`. Each step maps the name of a port's peer to the field's value."""

    macs: Value[Sequence[MacLocation]] | None = None
    """Adds static MAC addresses."""
    networks: Amendment[SwitchNetworks] | None = None
    """Changes the networks of the bridges, for example their flood lists."""
    switch_fields: Mapping[str, Value[Mapping[str, object]]] = field(default_factory=dict)
    """Fills fields of `Switch`. Each step maps a bridge to the field's value."""
    flow_only_fields: Mapping[str, Value[Mapping[str, object]]] = field(default_factory=dict)
    """Fills fields of `Switch` that meters do not use. A change to these fields recompiles no meters."""
    extra_switches: Value[Sequence[Switch]] | None = None
    """Lists the bridges that the feature has created, so that the apps compile flows for them."""

    remarks: Value[Mapping[Owner, Remark]] | None = None
    """Reports entities that do not work as declared. A remark of the engine overrides these remarks."""
    state_fields: Mapping[str, Value[object]] = field(default_factory=dict)
    """Fills fields of `DesiredState`."""

    host_steps: Sequence[Value[object]] = ()
    """Lists steps that run once for all topologies. They may read only facts, `APPS` and `TUNNEL_ENDS`."""
    underlay: Value[DesiredState] | None = None
    """Adds resources that the tunnels of all topologies share. The step has the inputs of a host step."""


class Collected(Value[dict[Key, T]]):
    """The results of one hook of all features. `select` returns the steps of one feature by unique keys."""

    def __init__(self, select: Callable[[str, CompileHooks], Mapping[Key, Value[T] | None]]) -> None:
        super().__init__("feature hooks")
        self._select = select

    def recipe(self) -> tuple[Callable[..., dict[Key, T]], Sequence[Value[Any]]]:
        steps: dict[Key, Value[T]] = {}
        for name, hooks in load_hooks(CompileHooks).items():
            for key, value in self._select(name, hooks).items():
                if key in steps:
                    raise InternalError(f"feature '{name}' compiles '{key}', but another feature also does")
                if value is not None:
                    steps[key] = value
        return lambda *results: dict(zip(steps, results, strict=True)), tuple(steps.values())


Amendments = Mapping[Amendment[Draft], Any]


def collect_amendments(select: Callable[[CompileHooks], Amendment[Draft] | None]) -> Value[Amendments[Draft]]:
    """Return a value that holds one amendment of each feature, together with the amendment's data."""
    return Collected(lambda _, hooks: {hook: hook.data} if (hook := select(hooks)) else {})


def amend(draft: Draft, amendments: Amendments[Draft]) -> None:
    """Apply the amendments to a draft."""
    for amendment in sorted(amendments, key=attrgetter("order")):
        amendment.apply(draft, amendments[amendment])
