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
"""This type maps each port to its networks. A key consists of the bridge and the name of the port's peer."""

SwitchNetworks = dict[tuple[str, str], SwitchNetwork]
"""The networks of all bridges. A key consists of the bridge and the name of the network."""


@dataclass(frozen=True)
class Amendment(Generic[Draft]):
    """A change that a feature makes to a draft, which is an unfinished result of the compiler.

    `apply` receives the draft and the value of `data`. The amendments of all features are applied in
    ascending `order`.
    """

    apply: Callable[[Draft, Any], None]
    data: Value[Any]
    order: int = 100

    def __post_init__(self) -> None:
        refuse_hidden_inputs(self.apply)


class MacLocation(NamedTuple):
    """The location of a MAC address that belongs to no interface, such as the address of a DHCP server.

    The bridges in `bridges` forward frames for the address to the endpoint `end`, which is attached to
    `switch`.
    """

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
    """This step maps each bridge to the data that the feature's app reads as `Switch.features[name]`."""

    devices: Amendment[WiringBuilder] | None = None
    """This hook adds devices and ports, after the compiler has added the nodes and links."""
    attach_uplink: Callable[[WiringBuilder, UplinkAttachment], bool] | None = None
    """This hook returns True if the feature has connected the uplink. Otherwise, a plain port is added."""
    ovs_port_fields: Mapping[str, Value[Mapping[PortKey, object]]] = field(default_factory=dict)
    """Each of these steps calculates one field of `OvsPortSpec` for the Open vSwitch ports."""

    memberships: Amendment[Memberships] | None = None
    """This hook adds ports to networks, or changes the settings of a port in a network."""
    port_fields: Mapping[str, Value[Mapping[str, object]]] = field(default_factory=dict)
    """Each of these steps calculates one field of `SwitchPort`, keyed by the name of the port's peer."""

    macs: Value[Sequence[MacLocation]] | None = None
    """This step returns the static MAC addresses that the feature adds to the bridges."""
    networks: Amendment[SwitchNetworks] | None = None
    """This hook changes the networks of the bridges, for example their flood lists."""
    switch_fields: Mapping[str, Value[Mapping[str, object]]] = field(default_factory=dict)
    """Each of these steps calculates one field of `Switch`, keyed by the name of the bridge."""
    flow_only_fields: Mapping[str, Value[Mapping[str, object]]] = field(default_factory=dict)
    """These steps fill fields of `Switch` that only flows use, so a change recompiles no meters."""
    extra_switches: Value[Sequence[Switch]] | None = None
    """This step lists the bridges that the feature has created, so that they also receive flows."""

    remarks: Value[Mapping[Owner, Remark]] | None = None
    """This step reports the topology entities that do not work as declared.

    If the compiler itself reports a status for the same entity, that status takes precedence.
    """
    state_fields: Mapping[str, Value[object]] = field(default_factory=dict)
    """Each of these steps calculates one field of `DesiredState`."""

    host_steps: Sequence[Value[object]] = ()
    """These steps run once for all topologies. They may read only host facts, `APPS` and `TUNNEL_ENDS`."""
    underlay: Value[DesiredState] | None = None
    """This step adds the resources that the tunnels of all topologies share.

    The step may read only host facts, `APPS` and `TUNNEL_ENDS`.
    """


class Collected(Value[dict[Key, T]]):
    """A compiler value that collects the results of the same hook from all features.

    `select` returns the steps of one feature. The keys of the steps must be unique across all features.
    """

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
    """Return a compiler value that collects the selected `Amendment` hook and its data from each feature."""
    return Collected(lambda _, hooks: {hook: hook.data} if (hook := select(hooks)) else {})


def amend(draft: Draft, amendments: Amendments[Draft]) -> None:
    """Apply the changes of all features to an unfinished compiler result, in ascending `order`."""
    for amendment in sorted(amendments, key=attrgetter("order")):
        amendment.apply(draft, amendments[amendment])
