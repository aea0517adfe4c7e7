"""The next holder of a name inherits nothing, although its flows are identical to those of the last one."""

import re
import select
import shutil
import socket
import time
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from typing import Any

import pytest

from tests.support.commands import inside
from tests.support.daemon.appctl import appctl
from tests.support.daemon.offline_changes import daemon_stopped, store
from tests.support.daemon.stack import Stack, destroy_all
from tests.support.scenarios.audit import SILENCE_TIMEOUT
from tests.support.scenarios.outsiders import outsider
from tests.support.traffic.frames import socket_in
from tests.support.waiting import until
from vswitchctl.drivers.dnsmasq.instance import DIRECTORY, list_instances
from vswitchctl.pipeline.tables import NAT_OUT
from vswitchctl.reconcile.holder_file import HOLDERS_DIRECTORY

pytestmark = pytest.mark.both_datapaths

TOPOLOGY = """
name: heirs
tenants: [{tenant}, blue]
networks:
  {lan}: {{tenant: {tenant}, vlan: 10, subnets: 10.1.0.0/24, gateway: 10.1.0.1, dhcp: true}}
  {wan}: {{tenant: {tenant}, vlan: 20, subnets: 198.51.100.0/24, gateway: 198.51.100.2}}
  other: {{tenant: blue, vlan: 30, subnets: 10.1.0.0/24}}
routers:
  edge:
    {{tenant: {tenant}, networks: [{lan}], outside: {wan}, nat: 198.51.100.10,
     routes: [{{to: default, via: 198.51.100.1}}]}}
qos:
  slow: {{max_rate: {{out: 8mbit}}}}
acls:
  client: [{{direction: in, action: deny, log: true}}, {{direction: out, action: allow}}]
  audited: [{{direction: in, action: deny}}]
  blue: [{{direction: in, action: deny}}, {{direction: out, action: allow}}]
nodes:
  br-heirs: {{kind: bridge}}
  wan-out: {{kind: uplink, interface: wan-out, network: {wan}, bridge: br-heirs}}
  lan-out: {{kind: uplink, interface: lan-out, network: {lan}, bridge: br-heirs}}
  closed:
    {{kind: namespace, tenant: {tenant}, bridge: br-heirs,
     interfaces: {{eth0: {{network: {lan}, ip: 10.1.0.11/24, acls: client, qos: slow}}}}}}
  open:
    {{kind: namespace, tenant: {tenant}, bridge: br-heirs,
     interfaces: {{eth0: {{network: {lan}, ip: 10.1.0.12/24}}}}}}
  audited:
    {{kind: namespace, tenant: {tenant}, bridge: br-heirs,
     interfaces: {{eth0: {{network: {lan}, ip: 10.1.0.13/24, acls: audited, audit: true}}}}}}
  blue1:
    {{kind: namespace, tenant: blue, bridge: br-heirs,
     interfaces: {{eth0: {{network: other, ip: 10.1.0.11/24, acls: blue}}}}}}
  blue2:
    {{kind: namespace, tenant: blue, bridge: br-heirs,
     interfaces: {{eth0: {{network: other, ip: 10.1.0.12/24}}}}}}
"""
FIRST = {"tenant": "red", "lan": "lan", "wan": "wan"}
SUCCESSORS = {
    "new tenant while stopped": FIRST | {"tenant": "green"},
    "new tenant while running": FIRST | {"tenant": "green"},
    "new networks while stopped": FIRST | {"lan": "lan2", "wan": "wan2"},
    "restart": FIRST,
    "upgrade": FIRST,
}
PACKETS = 40
"""Each counter gets at least this many packets, which is more than the endpoints send by themselves."""

CONVERSATIONS = {
    "ACL": ("closed", "rack", "10.1.0.99"),
    "NAT": ("open", "isp", "198.51.100.1"),
    "bystander": ("blue1", "blue2", "10.1.0.12"),
}


@dataclass
class Leftovers:
    """What the switch and the daemon still have of the first holder after the change."""

    case: str
    answered: set[str]
    listed: set[str]
    learned: set[str]
    meter_packets: int
    hits: int
    nat_packets: int
    audit_entries: list[Any]
    has_same_dnsmasq: bool
    log_tenants: list[str]
    drift: list[Any]

    @property
    def is_same_holder(self) -> bool:
        return SUCCESSORS[self.case] == FIRST


def converse(cleanup: ExitStack, client: str, server: str, address: str) -> tuple[socket.socket, Any, Any]:
    """Open a UDP connection, and return both sockets and the client's address as the server sees it."""
    asking, answering = (
        cleanup.enter_context(socket_in(name, socket.AF_INET, socket.SOCK_DGRAM)) for name in (client, server)
    )
    answering.bind((address, 7000))

    def arrives() -> bool:
        asking.sendto(b"question", (address, 7000))
        return bool(select.select([answering], [], [], 0.2)[0])

    until(arrives, f"{client} reaches {server}")
    peer = answering.recvfrom(100)[1]
    answering.sendto(b"answer", peer)
    assert asking.recv(100) == b"answer"
    return asking, answering, peer


def add_quiet_outsider(cleanup: ExitStack, name: str, device: str, address: str) -> str:
    """Add an outside system that sends nothing unasked, and return its MAC address."""
    cleanup.enter_context(outsider(name, device, address))
    settings = "net.ipv6.conf.eth0.disable_ipv6=1", "net.ipv4.neigh.eth0.delay_first_probe_time=3600"
    inside("sysctl", "-qw", *settings, namespace=name)
    return inside("cat", "/sys/class/net/eth0/address", namespace=name).strip()


def learned_before(stack: Stack, moment: float, macs: dict[str, str]) -> set[str]:
    """Return the outside systems that have a flow which the switch learned before a monotonic time."""
    flows = stack.ofctl("dump-flows", "br-heirs").splitlines()
    age = time.monotonic() - moment
    old = [
        flow for flow in flows if (match := re.search(r"duration=([\d.]+)", flow)) and float(match[1]) > age
    ]
    spellings = {name: (mac, f"{int(mac.replace(':', ''), 16):#x}") for name, mac in macs.items()}
    return {name for name, texts in spellings.items() if any(text in flow for text in texts for flow in old)}


def meter_packets(stack: Stack) -> int:
    return sum(view["packets"] for view in stack.get("/meters") if view["entity"] == "interfaces/closed:eth0")


def hits(stack: Stack) -> int:
    return sum(
        view["packets"] for view in stack.get("/acls") if (view["acl"], view["number"]) == ("client", 1)
    )


def nat_packets(stack: Stack) -> int:
    flows = stack.ofctl("dump-flows", "br-heirs", f"table={NAT_OUT.id},ip")
    return max(map(int, re.findall(r"n_packets=(\d+)", flows)))


def audit_entries(stack: Stack) -> list[Any]:
    entries = stack.get("/acl-audits:local?topology=heirs&interface=audited:eth0")["entries"]
    return [entry for entry in entries if entry["port"] == 9]


def dnsmasq_pids() -> set[int | None]:
    return {instance.pid for instance in list_instances(DIRECTORY)}


def send_from_rack(address: str, count: int) -> None:
    with socket_in("rack", socket.AF_INET, socket.SOCK_DGRAM) as sender:
        for _ in range(count):
            sender.sendto(b"unwanted", (address, 9))


def hand_over(stack: Stack, case: str) -> None:
    text = TOPOLOGY.format_map(SUCCESSORS[case])
    if case.endswith("running"):
        store(stack, text)
    else:
        with daemon_stopped(stack):
            store(stack, text)
            if case == "upgrade":  # Release 0.8.0 did not write these files.
                shutil.rmtree(stack.run_dir / HOLDERS_DIRECTORY)
                (instance,) = list_instances(DIRECTORY)
                (instance.directory / "tenant").unlink()
    apply(stack, text)


def apply(stack: Stack, text: str) -> None:
    file = stack.run_dir.parent / "heirs.yaml"
    file.write_text(text)
    stack.apply(file)


@pytest.fixture(scope="module", params=SUCCESSORS)
def left(shared: Stack, request: pytest.FixtureRequest) -> Iterator[Leftovers]:
    """Let the first holder leave every kind of state, hand the names over, and look at what remains."""
    earlier_drift = shared.get("/events:latest?kind=drift")  # Other files kill the shared switch.
    with ExitStack() as cleanup:
        macs = {
            "rack": add_quiet_outsider(cleanup, "rack", "lan-out", "10.1.0.99/24"),
            "isp": add_quiet_outsider(cleanup, "isp", "wan-out", "198.51.100.1/24"),
        }
        cleanup.callback(destroy_all, shared)
        apply(shared, TOPOLOGY.format_map(FIRST))
        first_line = max((line["number"] for line in shared.get("/acls/log")), default=0)
        talks = {name: converse(cleanup, *ends) for name, ends in CONVERSATIONS.items()}
        for _ in range(PACKETS):
            talks["ACL"][0].sendto(b"more", ("10.1.0.99", 7000))
            talks["NAT"][0].sendto(b"more", ("198.51.100.1", 7000))
        send_from_rack("10.1.0.11", PACKETS)
        send_from_rack("10.1.0.13", 1)
        until(
            lambda: min(hits(shared), meter_packets(shared), nat_packets(shared)) >= PACKETS,
            "the packets are counted",
        )
        until(lambda: audit_entries(shared), "the audit has an entry")
        for _ in range(2):  # The switch learns again when it collects the counters of the datapath.
            appctl(shared, "revalidator/wait")
        moment, pids = time.monotonic(), dnsmasq_pids()
        assert learned_before(shared, moment - 0.1, macs) == macs.keys()
        assert {line["tenant"] for line in shared.get(f"/acls/log?after={first_line}")} == {"red"}

        hand_over(shared, request.param)

        appctl(shared, "revalidator/wait")
        listed = {view["interface"] for view in shared.get("/connections?protocol=udp&port=7000")}
        counts = (
            meter_packets(shared),
            hits(shared),
            nat_packets(shared),
            audit_entries(shared),
            dnsmasq_pids() == pids,
        )
        learned = learned_before(shared, moment - 0.1, macs)
        for _, answering, peer in talks.values():
            answering.sendto(b"late answer", peer)
        answered = {
            name
            for name, (asking, *_) in talks.items()
            if select.select([asking], [], [], SILENCE_TIMEOUT)[0]
        }

        def new_log_lines() -> list[Any]:
            with socket_in("open", socket.AF_INET, socket.SOCK_DGRAM) as sender:
                sender.sendto(b"unwanted", ("10.1.0.11", 9))
            return [line for line in shared.get("/acls/log") if "10.1.0.12" in line["packet"]]

        tenants = [line["tenant"] for line in until(new_log_lines, "a packet is logged")[-1:]]
        drift = [event for event in shared.get("/events:latest?kind=drift") if event not in earlier_drift]
        yield Leftovers(request.param, answered, listed, learned, *counts, tenants, drift)


def test_only_an_unchanged_holder_keeps_its_connections(left: Leftovers) -> None:
    assert left.answered == (CONVERSATIONS.keys() if left.is_same_holder else {"bystander"})
    assert left.listed == (
        {"closed:eth0", "open:eth0", "blue1:eth0"} if left.is_same_holder else {"blue1:eth0"}
    )


def test_only_an_unchanged_holder_keeps_its_learned_addresses(left: Leftovers) -> None:
    assert left.learned == ({"rack", "isp"} if left.is_same_holder else set())


def test_only_an_unchanged_holder_keeps_the_counters_of_its_meter(left: Leftovers) -> None:
    assert (left.meter_packets >= PACKETS) == left.is_same_holder


def test_only_the_same_tenant_keeps_the_hit_counts_of_its_acl(left: Leftovers) -> None:
    assert (left.hits >= PACKETS) == (SUCCESSORS[left.case]["tenant"] == "red")


def test_only_an_unchanged_holder_keeps_the_counters_of_its_nat_rules(left: Leftovers) -> None:
    assert (left.nat_packets >= PACKETS) == left.is_same_holder


def test_only_an_unchanged_holder_keeps_its_audit_record(left: Leftovers) -> None:
    assert bool(left.audit_entries) == left.is_same_holder


def test_only_an_unchanged_holder_keeps_the_leases_and_the_cache_of_dnsmasq(left: Leftovers) -> None:
    assert left.has_same_dnsmasq == left.is_same_holder


def test_a_new_log_line_belongs_to_the_current_tenant(left: Leftovers) -> None:
    assert left.log_tenants == [SUCCESSORS[left.case]["tenant"]]


def test_a_handover_is_not_reported_as_drift(left: Leftovers) -> None:
    assert left.drift == []
