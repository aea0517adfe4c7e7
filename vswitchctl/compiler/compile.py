"""Calculate the devices and flows that a host needs, from the topologies and the host's state.

The compiler is pure, so the same input gives byte-identical output. After a change, the compiler repeats only
the steps whose inputs have changed. docs/design/compiler.md explains the design.
"""

from collections import ChainMap
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import fields, replace
from itertools import chain
from typing import Any, Final, cast

from vswitchctl.compiler.cache import Cache, SameObjects, Step, Value, step
from vswitchctl.compiler.feature_hooks import Collected
from vswitchctl.compiler.flows import FlowCompiler
from vswitchctl.compiler.gc_pause import without_collecting
from vswitchctl.compiler.inputs import (
    APPS,
    FACT_INPUTS,
    LAYOUT,
    POLICY,
    RULE_PLACES,
    STORED_INPUTS,
    TUNNEL_ENDS,
    set_fields,
)
from vswitchctl.compiler.layout_parts import host_view
from vswitchctl.compiler.owners import Owners
from vswitchctl.compiler.path_groups import group_tables
from vswitchctl.compiler.switch_assembly import switches_for_flows, switches_for_meters
from vswitchctl.compiler.switch_ports import pending_ports
from vswitchctl.compiler.wiring import host_wiring, netlink_state, ovs_state
from vswitchctl.compiler.wiring_builder import Wiring
from vswitchctl.errors import InternalError
from vswitchctl.model.meter import Meter
from vswitchctl.model.state.intent import Intent, Stored
from vswitchctl.model.state.resources import (
    DesiredState,
    Facts,
    NetlinkState,
    OvsState,
    Owner,
    PortKey,
    Remark,
    TunnelEnds,
)
from vswitchctl.model.switch import Switch
from vswitchctl.pipeline.app import App, MeterApp
from vswitchctl.runtime.memo import clear_function_caches
from vswitchctl.topology.layout_and_policy import only_policy, without_policy

COMPILATIONS_PER_CLEARING: Final = 1000
"""The function caches are emptied at this interval. The next compilation is slower, because it fills them."""


def compile_topology(
    stored: Stored, facts: Facts, apps: Sequence[App], beside: Iterable[TunnelEnds] = ()
) -> DesiredState:
    """Compile the devices and flows that one topology needs on this host.

    A port gets no flows until it has an OpenFlow port number.

    All topologies share one underlay network. The argument `beside` must therefore list the tunnel endpoints
    of the other topologies.
    """
    return Compiler(apps).compile({stored.topology.name: stored}, facts, beside)


def compile_meters(switch: Switch, apps: Sequence[App]) -> tuple[Meter, ...]:
    """Return the meters that the flows of a bridge use. Raise InternalError if two meters share an ID."""
    # `isinstance` would give the same answer, but inspects the protocol again in each call.
    metered = (cast(MeterApp, app) for app in apps if hasattr(app, "meters"))
    meters = tuple(meter for app in metered for meter in app.meters(switch))
    if len({meter.id for meter in meters}) != len(meters):
        raise InternalError(f"two meters of bridge '{switch.name}' have the same ID")
    return meters


def with_placeholder_ofports(desired: DesiredState, facts: Facts) -> Facts:
    """Return a copy of the host's state in which planned ports have dummy OpenFlow port numbers.

    Use the result only to preview a change. Never use it to configure a switch.
    """
    missing = (key for key in desired.ovs.ports if key not in facts.ofports)
    # The numbers start high to stay clear of the numbers that real ports have.
    placeholders: dict[PortKey, int] = {key: 0xE000 + index for index, key in enumerate(missing)}
    return replace(facts, ofports={**facts.ofports, **placeholders})


@step(switches_for_meters, APPS)
def _meters(
    switches: Sequence[Switch], apps: Sequence[App]
) -> tuple[dict[str, dict[int, bytes]], dict[tuple[str, int], Owner]]:
    """Return the OpenFlow meters of each bridge, and the topology object that each meter serves."""
    values = {}
    owners = {}
    for switch in switches:
        meters = compile_meters(switch, apps)
        values[switch.name] = {meter.id: meter.value for meter in meters}
        for meter in meters:
            owners[switch.name, meter.id] = meter.owner
    return values, owners


@step(host_wiring, Collected(lambda name, hooks: {name: hooks.remarks}))
def _remarks(wiring: Wiring, feature_remarks: Mapping[str, Mapping[Owner, Remark]]) -> dict[Owner, Remark]:
    merged: dict[Owner, Remark] = {}
    for remarks in feature_remarks.values():
        merged.update(remarks)
    merged.update(wiring.remarks)
    return merged


_cookie_owners = Step(Owners, LAYOUT), Step(Owners, POLICY, RULE_PLACES)
_state_fields = Collected[str, Any](lambda _, hooks: hooks.state_fields)
# `Collected` replaces each step among the values with its result, so this maps host-wide steps to results.
_host_results = Collected[Value[Any], Any](lambda _, hooks: {value: value for value in hooks.host_steps})
_underlays = Collected[str, DesiredState](lambda name, hooks: {name: hooks.underlay})


def _create_cache(apps: Sequence[App]) -> Cache:
    cache = Cache()
    cache.set(APPS, apps)
    cache.set(TUNNEL_ENDS, ())
    return cache


class TopologyCompiler:
    """Compiles one topology, and reuses earlier results that are still valid.

    Do not put this object in a reference cycle. The garbage collector may skip the object, so a cycle would
    leak memory (see `gc_pause.py`).
    """

    def __init__(self, apps: Sequence[App]) -> None:
        self._apps = apps
        self._cache = _create_cache(apps)
        self._flows: dict[str, FlowCompiler] = {}

    def evaluate[T](self, value: Value[T], stored: Stored, facts: Facts) -> T:
        """Return the result of one compile step. A later call of `compile` reuses the cached result."""
        self._cache.set(LAYOUT, without_policy(stored.topology))
        self._cache.set(POLICY, only_policy(stored.topology))
        set_fields(self._cache, STORED_INPUTS, stored)
        set_fields(self._cache, FACT_INPUTS, facts)
        return self._cache.get(value)

    @without_collecting
    def compile(
        self, stored: Stored, facts: Facts, host_results: Iterable[tuple[Value[Any], Any]] = ()
    ) -> DesiredState:
        """Return the devices, flows and meters that the topology needs on this host.

        `host_results` contains intermediate results that were calculated once for all topologies.
        """
        cache = self._cache
        for value, result in host_results:
            cache.set(value, result)
        wiring = self.evaluate(host_wiring, stored, facts)
        ovs = cache.get(ovs_state)
        switches = cache.get(switches_for_flows)
        meters, meter_owners = cache.get(_meters)
        self._flows = {
            switch.name: self._flows.get(switch.name) or FlowCompiler(self._apps) for switch in switches
        }
        return DesiredState(
            netlink=cache.get(netlink_state),
            ovs=ovs,
            flows={switch.name: self._flows[switch.name].compile(switch) for switch in switches},
            cookies=_chain_owners(map(cache.get, _cookie_owners)),
            pending=cache.get(pending_ports),
            remarks=cache.get(_remarks),
            uplinks=frozenset(uplink.device for uplink in wiring.uplinks),
            meters={bridge: dict(values) for bridge, values in meters.items()},
            meter_owners=meter_owners,
            groups=cache.get(group_tables),
            views={stored.topology.name: cache.get(host_view)},
            **cache.get(_state_fields),
        )


class Compiler:
    """Compiles all stored topologies into the desired state of one host."""

    def __init__(self, apps: Sequence[App]) -> None:
        self._apps = apps
        self._compilers: dict[str, TopologyCompiler] = {}
        self._cache = _create_cache(apps)
        self._compilations = 0

    def find_culprit(self, facts: Facts, age: Callable[[TunnelEnds], tuple[bool, ...]]) -> str | None:
        """Find the topology whose tunnels caused the last compile error. Return its name, or None.

        This method adds the topologies one by one, oldest first, until compiling their tunnels fails. If two
        topologies conflict, it returns the one that changed last. `age` is a sort key that is larger for
        older tunnels.
        """
        accepted: list[TunnelEnds] = []
        for candidate in sorted(self._cache.get(TUNNEL_ENDS), key=age, reverse=True):
            accepted.append(candidate)
            try:
                Compiler(self._apps).compile({}, facts, accepted)
            except Exception:  # noqa: BLE001  # The caller already has the error, and reports it.
                return candidate.owner.topology
        return None

    @without_collecting
    def compile(
        self,
        intent: Intent,
        facts: Facts,
        beside: Iterable[TunnelEnds] = (),
        keep: str = "",
        begin: Callable[[str], None] = lambda _: None,
        with_underlay: bool = True,
    ) -> DesiredState:
        """Return the devices and flows of all topologies on this host, including the tunnel underlay.

        Two topologies cannot use the same device.

        If you omit topologies from `intent`, pass their tunnel endpoints in `beside`. To preserve the cached
        flows of one omitted topology, pass its name in `keep`.

        To report progress, this method calls `begin(name)` before each topology, and `begin('')` before work
        that all topologies share.
        """
        self._compilations += 1
        if self._compilations % COMPILATIONS_PER_CLEARING == 0:
            clear_function_caches()
        names = set(intent)
        if keep in self._compilers:
            names.add(keep)
        self._compilers = {
            name: self._compilers.get(name) or TopologyCompiler(self._apps) for name in sorted(names)
        }

        def topologies_with_progress() -> Iterator[tuple[TopologyCompiler, Stored]]:
            for name, compiler in self._compilers.items():
                if name in intent:
                    begin(name)
                    yield compiler, intent[name]
            begin("")

        cache = self._cache
        # The host-wide steps need the tunnel endpoints of all topologies, so a first pass collects them.
        tunnel_ends = list(beside)
        for compiler, stored in topologies_with_progress():
            if stored.topology.hosts:
                wiring = compiler.evaluate(host_wiring, stored, facts)
                if wiring.ends:
                    tunnel_ends.append(wiring.ends)
        cache.set(TUNNEL_ENDS, tuple(sorted(tunnel_ends)))
        set_fields(cache, FACT_INPUTS, facts)
        ends = cache.get(TUNNEL_ENDS)
        host_results = cache.get(_host_results).items()
        parts = [
            compiler.compile(stored, facts, host_results) for compiler, stored in topologies_with_progress()
        ]
        if ends and with_underlay:
            parts += cache.get(_underlays).values()
        cache.set(_NETLINK_PARTS, SameObjects(part.netlink for part in parts))
        cache.set(_OVS_PARTS, SameObjects(part.ovs for part in parts))
        return _merge(
            parts,
            netlink=cache.get(_host_netlink),
            ovs=cache.get(_host_ovs),
            cookies=_chain_owners(part.cookies for part in parts),
            ends=ends,
        )


_EMPTY_FIELDS = {spec.name: getattr(DesiredState(), spec.name) for spec in fields(DesiredState)}


def _merge(parts: Sequence[DesiredState], **merged: Any) -> DesiredState:
    """Merge the compiled devices and flows of several topologies into one `DesiredState`.

    Only dicts, sets and tuples are merged automatically. For any other field, pass the merged value as a
    keyword argument.
    """
    for name in _EMPTY_FIELDS.keys() - merged.keys():
        # The type of a field's default value tells whether the field is a dict, a set or a tuple.
        kind = type(_EMPTY_FIELDS[name])
        values = [getattr(part, name) for part in parts]
        if kind is dict:
            values = [value.items() for value in values]
        merged[name] = kind(chain.from_iterable(values))
    return DesiredState(**merged)


def _chain_owners(maps: Iterable[Mapping[int, Owner]]) -> Mapping[int, Owner]:
    """Combine several lookup tables for flow cookies into one view, without copying the entries."""
    return ChainMap(*maps)  # type: ignore[arg-type]  # read-only


def _merge_device_states[State: (NetlinkState, OvsState)](kind: Callable[[], State], *parts: State) -> State:
    """Merge the kernel devices, or the Open vSwitch bridges and ports, of several topologies.

    Each device must belong to only one topology.
    """
    if len(parts) == 1:
        return parts[0]
    merged = kind()
    for part in parts:
        for spec in fields(part):
            getattr(merged, spec.name).update(getattr(part, spec.name))
    return merged


_NETLINK_PARTS = Value[SameObjects]("netlink parts", compare=True)
_OVS_PARTS = Value[SameObjects]("ovs parts", compare=True)
_host_netlink = Step(lambda parts: _merge_device_states(NetlinkState, *parts.objects), _NETLINK_PARTS)
_host_ovs = Step(lambda parts: _merge_device_states(OvsState, *parts.objects), _OVS_PARTS)
