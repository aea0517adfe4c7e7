"""The hooks through which a feature, such as NAT or DHCP, extends the compiler.

A feature defines its hooks in its `compile.py`. docs/design/compiler.md has an example.

Most hooks are compile steps, which are cached functions (see `cache.py`). A step may read the compiler's
inputs and the results of other steps. These dependencies determine the order in which the steps run.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from operator import attrgetter
from typing import Any, NamedTuple

from vswitchctl.compiler.cache import Value
from vswitchctl.compiler.wiring_builder import UplinkAttachment, WiringBuilder
from vswitchctl.errors import InternalError
from vswitchctl.feature import Hooks, load_hooks
from vswitchctl.model.state.resources import DesiredState, Owner, PortKey, Remark, VethState
from vswitchctl.model.switch import Membership, Switch, SwitchNetwork
from vswitchctl.runtime.memo import refuse_hidden_inputs

Memberships = defaultdict[tuple[str, str], list[Membership]]
"""The networks that each bridge port carries.

A port is identified by its bridge and its neighbour, for example ('br-a', 'web1:eth0').
"""

SwitchNetworks = dict[tuple[str, str], SwitchNetwork]
"""The settings of each network on each bridge, keyed by (bridge name, network name)."""


@dataclass(frozen=True)
class Amendment[Draft]:
    """A hook that lets a feature modify an intermediate compiler result, for example to add a port.

    `apply` is the function that makes the change. It receives the result to modify and the output of the
    compile step `data`. Hooks run in ascending `order`.
    """

    apply: Callable[[Draft, Any], None]
    data: Value[Any]
    order: int = 100

    def __post_init__(self) -> None:
        refuse_hidden_inputs(self.apply)


class MacLocation(NamedTuple):
    """The location of a service's MAC address, such as that of a DHCP server.

    The address belongs to the endpoint `end`, which is attached to `switch`. Each bridge in `bridges` gets a
    static forwarding entry for the address.
    """

    network: str
    mac: int
    end: str
    switch: str
    owner: Owner
    bridges: Collection[str]


@dataclass(frozen=True, kw_only=True)
class CompileHooks(Hooks):
    """The hooks through which a feature adds devices, ports and flow data to the compiler's output.

    Most new features need only the hook `results`.
    """

    module = "compile"

    results: Mapping[str, Value[Mapping[str, object]]] = field(default_factory=dict)
    """These steps calculate data for each bridge, which an app reads from `Switch.features[key]`."""

    devices: Amendment[WiringBuilder] | None = None
    """This hook adds devices and ports, after the compiler has added the nodes and links."""
    attach_uplink: Callable[[WiringBuilder, UplinkAttachment], bool] | None = None
    """This hook lets a feature attach an uplink in its own way, for example as a bond.

    The hook returns True if it has attached the uplink. Otherwise, the compiler adds an ordinary port.
    """
    ovs_port_fields: Mapping[str, Value[Mapping[PortKey, object]]] = field(default_factory=dict)
    """These hooks let a feature configure Open vSwitch ports. Each hook sets one `OvsPortSpec` field."""
    veth_states: Value[Mapping[PortKey, VethState]] | None = None
    """This hook sets `VethEnd.state` for the devices of ports. Other devices than veths are skipped."""

    memberships: Amendment[Memberships] | None = None
    """This hook adds ports to networks, or changes the settings of a port in a network."""
    port_fields: Mapping[str, Value[Mapping[str, object]]] = field(default_factory=dict)
    """These hooks let a feature pass data about each bridge port to the code that generates flows.

    Each hook sets one `SwitchPort` field. A port is identified by its neighbour, such as 'web1:eth0'.
    """

    macs: Value[Sequence[MacLocation]] | None = None
    """This hook returns the static MAC addresses that the feature adds to the bridges."""
    networks: Amendment[SwitchNetworks] | None = None
    """This hook changes the settings of a network on a bridge, for example the list of flood ports."""
    switch_fields: Mapping[str, Value[Mapping[str, object]]] = field(default_factory=dict)
    """Maps a field name of `Switch` to the compile step that calculates the field for each bridge."""
    flow_only_fields: Mapping[str, Value[Mapping[str, object]]] = field(default_factory=dict)
    """Maps a field name of `Switch` to the compile step that calculates the field for each bridge.

    List a field here if OpenFlow meters do not depend on it. A change of the field then recompiles only the
    flows.
    """
    extra_switches: Value[Sequence[Switch]] | None = None
    """This hook lists the bridges that the feature creates, so that flows are compiled for them."""

    remarks: Value[Mapping[Owner, Remark]] | None = None
    """This hook reports problems with topology objects, such as a link that cannot work.

    If the compiler has its own report about an object, the hook's report is ignored.
    """
    state_fields: Mapping[str, Value[object]] = field(default_factory=dict)
    """These hooks add data to the compiler's final output. Each hook sets one `DesiredState` field."""

    host_steps: Sequence[Value[object]] = ()
    """These compile steps run once per host instead of once per topology.

    Their inputs are limited to the host-wide values `FACT_INPUTS`, `TUNNEL_ENDS` and `APPS`.
    """
    underlay: Value[DesiredState] | None = None
    """This hook configures the underlay network, which carries the tunnels of all topologies.

    Its inputs are limited to the host-wide values `FACT_INPUTS`, `TUNNEL_ENDS` and `APPS`.
    """


class Collected[Key, T](Value[dict[Key, T]]):
    """A compile step that gathers data from all features, such as NAT and DHCP, into one dict.

    The function `select` picks the hooks to run for each feature. Each key in the dict must come from only
    one feature.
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

        def by_key(*results: T) -> dict[Key, T]:
            return dict(zip(steps, results, strict=True))

        return by_key, tuple(steps.values())


type Amendments[Draft] = Mapping[Amendment[Draft], Any]


def collect_amendments[Draft](
    select: Callable[[CompileHooks], Amendment[Draft] | None],
) -> Value[Amendments[Draft]]:
    """Return a compile step that collects the selected `Amendment` hook from every feature."""

    def data_step(_feature: str, hooks: CompileHooks) -> dict[Amendment[Draft], Value[Any]]:
        amendment = select(hooks)
        return {amendment: amendment.data} if amendment else {}

    return Collected(data_step)


def amend[Draft](draft: Draft, amendments: Amendments[Draft]) -> None:
    """Let each feature modify the intermediate compiler result `draft`, for example to add ports."""
    for amendment in sorted(amendments, key=attrgetter("order")):
        amendment.apply(draft, amendments[amendment])
