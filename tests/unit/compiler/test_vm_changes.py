"""A change of one VM is compiled for that VM alone, with the same result as a complete compilation."""

from dataclasses import fields, replace
from functools import partial
from random import Random

import pytest

from tests.support.call_counts import calls_of
from tests.support.samples import many_vms
from tests.support.samples.named_vms import member
from tests.support.samples.observed_nics import URI, domain, netlink, nic, ovs
from tests.support.simulation.compiled import allocated
from vswitchctl.compiler import vm_nic_facts, wiring_vms
from vswitchctl.compiler.compile import Compiler, TopologyCompiler
from vswitchctl.compiler.vm_nic_facts import VmFactsReader, vm_facts
from vswitchctl.compiler.wiring import host_wiring
from vswitchctl.model.state.domains import Domain, DomainInterface, ObservedDomains, VmAdmission
from vswitchctl.model.state.joined_nics import JoinedNic
from vswitchctl.model.state.resources import Facts, OvsPortSpec, Owner, PortKey, TapSpec, VifMarks
from vswitchctl.pipeline.app import load_apps
from vswitchctl.topology.joined_nics import JoinedNodes
from vswitchctl.topology.load import load_text

OWNER = Owner("t", "links/any")

POOL = """
name: shop
hosts: {hv1: {address: 192.0.2.1/24, underlay: eth1}, hv2: {address: 192.0.2.2/24, underlay: eth1}}
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1, dhcp: true, libvirt: true,
        portgroups: {default: {acls: web}}}
routers: {edge: {networks: [web]}}
acls: {web: [{direction: in, action: allow, protocol: icmp}]}
nodes: {fabric: {kind: overlay, hosts: all, encryption: none}}
"""

NIC_VALUES = {
    "type": ["network", "bridge", "ethernet", "hostdev"], "model": ["", "virtio"], "source": ["", "web"],
    "bridge": ["", "virbr0"], "portgroup": ["", "app"], "virtualport": ["", "openvswitch"],
    "interface_id": ["", "i-1"], "mtu": [0, 9000], "link_up": [True, False], "host_checksum": [True, False],
    "filter": ["", "clean"], "outbound": [0, 8], "port": ["", "isolated"], "refuses_isolation": [True, False],
}  # fmt: skip


def vm(number: int, **changes) -> Domain:
    interface = nic(mac=many_vms.mac(number), device=f"vnet{number}")
    return replace(domain(interface, name=f"vm{number}", uuid=f"u-{number}"), **changes)


def test_the_random_nics_use_every_field() -> None:
    assert {field.name for field in fields(DomainInterface)} == {"mac", "device", *NIC_VALUES}


def test_a_starting_vm_is_the_only_one_that_is_examined_and_wired(monkeypatch: pytest.MonkeyPatch) -> None:
    stored = many_vms.stored("overlay", 50)
    read = VmFactsReader()
    compiler = TopologyCompiler(())
    others = tuple(vm(number) for number in range(5, 50, many_vms.HOSTS))
    taps = {one.interfaces[0].device: "" for one in others}

    def wire(first: Domain, taps: dict[str, str]):
        vms = read(ObservedDomains((first, *others)), netlink(taps), ovs(), VmAdmission())
        return compiler.evaluate(host_wiring, stored, Facts(host="hv0", vms=vms))

    wire(vm(0, active=False), taps)
    examined = []
    wired = []
    examine = vm_nic_facts._vif
    add_tap = wiring_vms._add_tap
    monkeypatch.setattr(vm_nic_facts, "_vif", lambda *given: examined.append(given) or examine(*given))
    monkeypatch.setattr(wiring_vms, "_add_tap", lambda *given: wired.append(given) or add_tap(*given))
    assert len(wire(vm(0), taps | {"vnet0": ""}).netlink.taps) == 10
    assert (len(examined), len(wired)) == (1, 1)


@pytest.mark.parametrize("seed", range(5))
def test_cached_nics_equal_those_of_a_complete_compilation(seed: int) -> None:
    random = Random(seed)
    read = VmFactsReader()
    compiler = TopologyCompiler(())
    versions = [many_vms.stored(shape, 11) for shape in ("overlay", "guaranteed")]
    domains = {}
    taps = {}
    marked = {}
    ports = {}
    foreign = {}
    stored = versions[0]
    silent = {}
    admission = VmAdmission()
    is_kernel = False
    for _ in range(120):
        number = random.choice((0, 1, 5, 10))
        device = f"vnet{number}"
        old = domains.get(number, vm(number))
        match random.randrange(9):
            case 0 | 1:
                name = random.choice(sorted(NIC_VALUES))
                changed = replace(old.interfaces[0], **{name: random.choice(NIC_VALUES[name])})
                domains[number] = replace(old, interfaces=(changed,))
            case 2:
                change = random.choice([{"active": False}, {"migration": "in"}, {"name": "vm0"}, {}, {}])
                domains[number] = vm(number, interfaces=old.interfaces, **change)
            case 3 | 4:
                taps[device] = random.choice(["", "virbr0"])
                marked.pop(device, None)
                marked |= random.choice([{}, {device: TapSpec(OWNER, "lan0")}])
            case 5:
                marks = VifMarks("i", many_vms.mac(number), old.uuid, old.name, random.choice(["", "ovs0"]))
                ports[PortKey("br0", device)] = OvsPortSpec(OWNER, vif=random.choice([None, marks]))
            case 6:
                foreign = random.choice([{}, {device: "ovs1"}])
                silent = random.choice([{}, {}, {URI: "no reply"}])
            case 7:
                admission = VmAdmission(random.choice([None, frozenset({(old.uuid, device)})]))
            case 8:
                stored = random.choice(versions)
                is_kernel = random.random() < 0.5
        observed = ObservedDomains(tuple(domains.values()), (), silent)
        given = observed, netlink(dict(taps), dict(marked)), ovs(dict(ports), foreign), admission
        facts = Facts(host="hv0", system_datapath=is_kernel, vms=read(*given))
        assert facts.vms == vm_facts(*given)
        complete = TopologyCompiler(()).evaluate(host_wiring, stored, facts)
        assert compiler.evaluate(host_wiring, stored, facts) == complete


def count_compiled_items(vms: int, host: str) -> list[tuple[int, ...]]:
    """Count the items, flow tables and NICs that are built while one more VM joins, starts and stops."""
    declared = allocated(load_text(POOL).require())
    join = JoinedNodes()
    read = VmFactsReader()
    compiler = Compiler(load_apps())
    members = tuple(member(number, f"web{number}") for number in range(1, vms + 2))
    nics = [nic(mac=one.mac, device=f"vnet{one.meter}", host_checksum=True) for one in members]
    running = [domain(own, name=one.name, uuid=one.domain) for one, own in zip(members, nics, strict=True)]
    stopped = replace(running[-1], active=False)

    def compile_host(joined: tuple[JoinedNic, ...], domains: list[Domain]) -> None:
        local = domains if host == "hv1" else []
        taps = {one.interfaces[0].device: "" for one in local if one.active}
        facts = Facts(host=host, vms=read(ObservedDomains(tuple(local)), netlink(taps), ovs(), VmAdmission()))
        intent = {"shop": join(declared, joined)}
        ports = compiler.compile(intent, replace(facts, ofports=dict(numbers))).ovs.ports
        for key in ports:
            numbers.setdefault(key, len(numbers) + 1)
        compiler.compile(intent, replace(facts, ofports=dict(numbers)))

    numbers: dict[PortKey, int] = {}
    compile_host(members[:-1], running[:-1])
    counts = []
    for last in (stopped, running[-1], stopped):
        calls = calls_of(partial(compile_host, members, [*running[:-1], last]))
        # The cache calls `refuse_hidden_inputs` before it builds an item.
        counts.append(
            tuple(calls[name] for name in ("refuse_hidden_inputs", "_build_table", "_vif", "_problems"))
        )
    return counts


@pytest.mark.parametrize("host", ["hv1", "hv2"])
def test_one_more_vm_compiles_as_many_items_on_a_full_host(host: str) -> None:
    few = count_compiled_items(3, host)
    assert any(few[0])
    assert count_compiled_items(40, host) == few
