"""A change asks a physical LAN before it takes an address there, and the remedies keep the LAN working."""

import re
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.commands import inside, run
from tests.support.daemon.stack import Stack
from tests.support.scenarios.outsiders import outsider, reaches
from tests.support.traffic.pings import until_pinged
from vswitchctl.drivers.lan_probe import Question, find_holders
from vswitchctl.runtime.time_scale import scaled

ROUTER = "192.168.1.1"
ROUTER6 = "fd00:1::1"
NAS = "192.168.1.9"
PC = "192.168.1.50"
INTERNET = "203.0.113.5"
NODES = """\
nodes:
  br0: {kind: bridge}
  wire: {kind: uplink, bridge: br0, interface: to-lan, network: lan}
  app: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.9/24}}}
"""
ROUTED = "routers: {r1: {networks: [lan, web]}}\n"
NAT = f"routers: {{r1: {{networks: web, outside: lan, routes: [{{to: default, via: {ROUTER}}}], KEYS}}}}\n"
WEB_ONLY = "routers: {r1: {networks: web}}\n"


def home(lan: str, routers: str, nodes: str = NODES) -> str:
    subnets = "subnets: [192.168.1.0/24, 'fd00:1::/64']"
    web = "web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1}"
    return f"name: home\nnetworks:\n  lan: {{{subnets}{lan and ', '}{lan}}}\n  {web}\n{routers}{nodes}"


@pytest.fixture
def file(stack: Stack, tmp_path: Path) -> Iterator[Path]:
    """The place for a file. The LAN behind the NIC to-lan has a router, a NAS and a PC."""
    machines = {"router": ROUTER, "nas": NAS, "pc": PC}
    with outsider("switch", "to-lan", "192.0.2.1/32"):
        inside("sh", "-ec", "ip link add sw up type bridge; ip link set eth0 master sw", namespace="switch")
        inside("sysctl", "-qw", "net.bridge.bridge-nf-call-iptables=0", namespace="switch", check=False)
        try:
            for name, address in machines.items():
                run("ip", "netns", "add", name)
                cable = f"ip link add {name} up master sw type veth peer name eth0 netns {name}"
                inside(*cable.split(), namespace="switch")
                setup = f"ip link set eth0 up; ip link set lo up; ip address add {address}/24 dev eth0"
                inside("sh", "-ec", setup, namespace=name)
            run("ip", "-n", "router", "address", "add", f"{ROUTER6}/64", "dev", "eth0", "nodad")
            run("ip", "-n", "router", "address", "add", INTERNET, "dev", "lo")
            run("ip", "-n", "pc", "route", "add", "default", "via", ROUTER)
            until_pinged("pc", INTERNET, "the LAN works")
            yield tmp_path / "home.yaml"
            stack.call("destroy", "home", "--yes")
        finally:
            for name in machines:
                run("ip", "netns", "delete", name, check=False)


def refusal(stack: Stack, file: Path, text: str) -> str:
    file.write_text(text)
    done = stack.call("apply", str(file), "--yes")
    assert done.returncode == 1, done
    return done.stderr


def apply(stack: Stack, file: Path, text: str) -> None:
    file.write_text(text)
    stack.apply(file)


@pytest.mark.ci
@pytest.mark.both_datapaths
def test_the_router_of_a_shared_lan_keeps_its_address_whichever_remedy_is_followed(
    stack: Stack, file: Path
) -> None:
    run("ip", "address", "add", "192.168.1.10/24", "dev", "to-lan")
    run("ip", "route", "add", "198.51.100.0/24", "via", ROUTER)
    shared = NODES.replace("network: lan", "network: lan, shared_with_host: true")
    said = refusal(stack, file, home(f"gateway: {ROUTER}", WEB_ONLY, shared))
    assert "delete the key 'gateway'" in said and f"write {ROUTER} as 'dhcp.gateway'" in said
    assert "tenant" not in said

    said = refusal(stack, file, home(f"gateway: {ROUTER}", ROUTED, shared))
    assert "this host uses it as its router; choose an address that is free there" in said
    assert "the host itself uses it" in refusal(stack, file, home("gateway: 192.168.1.10", ROUTED, shared))

    apply(stack, file, home("", WEB_ONLY, shared))
    # The NIC is now a port of the switch, and on the kernel datapath the host's route has moved.
    assert "this host uses it as its router" in refusal(
        stack, file, home(f"gateway: {ROUTER}", ROUTED, shared)
    )
    assert re.search(r"machine \S+ answers", refusal(stack, file, home(f"gateway: {NAS}", ROUTED, shared)))
    assert ROUTER6 in refusal(stack, file, home(f"gateway: '{ROUTER6}'", ROUTED, shared))

    apply(stack, file, home("gateway: 192.168.1.2", ROUTED, shared))
    run("ip", "-n", "nas", "route", "add", "10.1.0.0/24", "via", "192.168.1.2")
    until_pinged("app", NAS, "the guest reaches the NAS")
    assert reaches("pc", INTERNET)


@pytest.mark.parametrize(
    ("lan", "routers", "use", "address"),
    [
        (f"gateway: {ROUTER}", ROUTED, "the gateway", ROUTER),
        (f"gateway: [192.168.1.2, '{ROUTER6}']", ROUTED, "the gateway", ROUTER6),
        ("gateway: 192.168.1.2", NAT.replace("KEYS", "nat: 192.168.1.5-192.168.1.20"), "source NAT", NAS),
        (
            "gateway: 192.168.1.2",
            NAT.replace("KEYS", f"nat: 192.168.1.2, floating: {{{PC}: app}}"),
            "a floating IP",
            PC,
        ),
        (
            f"range: 192.168.1.100-192.168.1.110, dhcp: {{address: {NAS}}}",
            WEB_ONLY,
            "the DHCP and DNS service",
            NAS,
        ),
    ],
    ids=["gateway", "IPv6 gateway", "NAT pool", "floating IP", "DHCP"],
)
def test_an_address_that_a_machine_has_needs_consent_once(
    stack: Stack, file: Path, lan: str, routers: str, use: str, address: str
) -> None:
    said = refusal(stack, file, home(lan, routers))
    assert f"{use} would take the traffic of {address}, which is in use on the LAN behind to-lan" in said
    assert said.count("would take") == 1 and "add --accept lan-address-in-use" in said
    assert reaches("pc", INTERNET)
    stack.apply(file, accept="lan-address-in-use")
    apply(stack, file, home(lan, routers) + "  br1: {kind: bridge}\n")


def test_a_put_asks_too_and_a_free_address_costs_less_than_a_second(stack: Stack, file: Path) -> None:
    apply(stack, file, home("", WEB_ONLY))
    with stack.http() as http:
        for address, status in ((ROUTER, 409), ("192.168.1.2", 202)):
            text = home(f"gateway: {address}", ROUTED)
            start = time.monotonic()
            reply = http.put("/topologies/home", content=text, headers={"content-type": "application/yaml"})
            assert reply.status_code == status, reply.text
            assert time.monotonic() - start < scaled(1)


def test_a_nic_that_is_down_is_not_taken_for_an_empty_lan(stack: Stack, file: Path) -> None:
    run("ip", "link", "set", "to-lan", "down")
    said = refusal(stack, file, home(f"gateway: {ROUTER}", ROUTED))
    assert f"would take {ROUTER}, which may be in use on the LAN behind to-lan" in said
    run(*re.findall(r"run '(.*?)'", said)[0].split())
    assert "answers for it" in refusal(stack, file, file.read_text())


def test_a_vlan_is_asked_with_its_tag(stack: Stack, tmp_path: Path) -> None:
    """A second topology stands for the physical switch and its router, which is only in VLAN 10."""
    far = """\
name: far
networks: {office: {subnets: 192.168.1.0/24}}
nodes:
  br-far: {kind: bridge}
  wire: {kind: uplink, bridge: br-far, interface: far0, trunk: {office: 10}}
  box: {kind: namespace, bridge: br-far, interfaces: {eth0: {network: office, ip: 192.168.1.1/24}}}
"""
    run("ip", "link", "add", "to-lan", "up", "type", "veth", "peer", "name", "far0")
    try:
        run("ip", "link", "set", "far0", "up")
        apply(stack, tmp_path / "far.yaml", far)
        questions = [Question(("to-lan",), vlan, ROUTER) for vlan in (0, 10, 20)]
        assert list(find_holders(questions, ignored_macs=())) == [questions[1]]
        trunk = home(f"gateway: {ROUTER}", ROUTED, NODES.replace("network: lan", "trunk: {lan: 10}"))
        assert "in use on VLAN 10 behind to-lan" in refusal(stack, tmp_path / "home.yaml", trunk)
        stack.cli("destroy", "far", "--yes")
    finally:
        run("ip", "link", "delete", "to-lan")
