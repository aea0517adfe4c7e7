"""Routers with `through_host` on a rented server, checked with real packets."""

import json
import shlex
import socket
from contextlib import ExitStack, contextmanager

import pytest

from tests.support.commands import run
from tests.support.scenarios.rented_server import (
    FAR4,
    FAR6,
    HOST,
    HOST4,
    HOST6,
    PEER,
    PROVIDER,
    RESOLVED,
    ROUTED,
    ask,
    datagrams_that_arrive,
    host_settings,
    provider,
    serving,
)
from tests.support.traffic.frames import socket_in
from tests.support.traffic.pings import until_pinged
from tests.support.waiting import until
from vswitchctl.drivers.through_host.held_copy import release_copies
from vswitchctl.topology.queries.through_host import exit_device

# The tests that concern only the host's own settings are not repeated on the slow kernel datapath.
pytestmark = pytest.mark.both_datapaths

WEB6, MAIL6, LAB6 = "2001:db8:1:0:1::11", "2001:db8:2::12", "fd00:2::11"
TOPOLOGY = f"""
name: t
tenants: [red, blue]
networks:
  web:
    {{tenant: red, subnets: [10.1.0.0/24, "2001:db8:1:0:1::/80"], gateway: [10.1.0.1, "2001:db8:1:0:1::1"]}}
  mail:
    {{tenant: red, mtu: 1400,
     subnets: [10.2.0.0/24, "2001:db8:2::/64"], gateway: [10.2.0.1, "2001:db8:2::1"]}}
  lab: {{tenant: blue, subnets: [10.1.0.0/24, "fd00:2::/64"], gateway: [10.1.0.1, "fd00:2::1"]}}
routers:
  red:
    tenant: red
    networks: [web, mail]
    through_host: true
    transit: [198.19.0.0/30, "fd00:a::/64"]
    forwards: [{{port: 8080, to: "web1:80"}}, {{port: 8080, to: "web1:80", protocol: udp}}]
    floating: {{{ROUTED}: mail1, {RESOLVED}: web2}}
  blue: {{tenant: blue, networks: [lab], through_host: true, transit: 198.19.0.4/30}}
nodes:
  br-a: {{kind: bridge}}
  web1: {{kind: namespace, tenant: red, bridge: br-a,
    interfaces: {{eth0: {{network: web, ip: [10.1.0.11/24, "{WEB6}/80"]}}}}}}
  web2: {{kind: namespace, tenant: red, bridge: br-a,
    interfaces: {{eth0: {{network: web, ip: 10.1.0.12/24}}}}}}
  mail1: {{kind: namespace, tenant: red, bridge: br-a,
    interfaces: {{eth0: {{network: mail, ip: [10.2.0.12/24, "{MAIL6}/64"]}}}}}}
  lab1: {{kind: namespace, tenant: blue, bridge: br-a,
    interfaces: {{eth0: {{network: lab, ip: [10.1.0.11/24, "{LAB6}/64"]}}}}}}
"""
RED = exit_device("t", "red-exit")


@pytest.fixture
def apply(stack, tmp_path):
    def apply_text(text=TOPOLOGY, *options):
        (tmp_path / "t.yaml").write_text(text)
        result = stack.call("apply", str(tmp_path / "t.yaml"), "--yes", *options)
        return result.returncode, " ".join((result.stdout + result.stderr).split())

    with provider():
        before = host_settings()
        yield apply_text
        for topology in stack.json("show", "topologies"):
            stack.cli("destroy", topology["name"], "--yes", "--no-wait")
        until(lambda: host_settings() == before, "every setting of the host is back")


@pytest.fixture
def applied(apply):
    code, output = apply()
    assert code == 0, output
    until_pinged("web1", FAR6, "the provider has found the addresses")
    return output


def exit_faults(stack):
    faults = stack.get("/health")
    return [view for view in faults if view["kind"] == "exit" and view["health"] != "ok"]


@pytest.mark.ci
def test_endpoints_reach_the_outside_and_are_reached(stack, applied):
    assert (
        "gained tcp 8080, udp 8080: outside → web1:eth0, through the host's address, inside port 80"
        in applied
    )
    assert "gained all traffic (IPv6): outside → web1:eth0" in applied
    with serving(PROVIDER, "web1", "web2", "mail1"):
        seen_as = {
            ("web1", FAR4): HOST4,
            ("lab1", FAR4): HOST4,
            ("mail1", FAR4): ROUTED,
            ("web2", FAR4): RESOLVED,
            ("web1", FAR6): WEB6,
            ("mail1", FAR6): MAIL6,
            ("lab1", FAR6): HOST6,
        }
        assert {path: ask(*path) for path in seen_as} == {
            path: f"{PROVIDER} saw {address}" for path, address in seen_as.items()
        }
        assert ask(PROVIDER, HOST4, 8080, source=FAR4) == f"web1 saw {FAR4}"
        assert ask(PROVIDER, HOST4, 8080, source=FAR4, kind=socket.SOCK_DGRAM) == f"web1 saw {FAR4}"
        assert ask(PROVIDER, ROUTED, source=FAR4) == f"mail1 saw {FAR4}"
        assert ask(PROVIDER, RESOLVED, source=FAR4) == f"web2 saw {FAR4}"
        assert ask(PROVIDER, WEB6, source=FAR6) == f"web1 saw {FAR6}"
        assert ask(PROVIDER, MAIL6, source=FAR6) == f"mail1 saw {FAR6}"
        for client in ("web1", "mail1", "lab1"):
            assert ask(client, HOST4, 8080) == "web1 saw 198.19.0.1"
        assert ask("lab1", WEB6) == "web1 saw fd00:a::1"
        assert ask(HOST, HOST4, 8080) == f"web1 saw {HOST4}"
        assert ask(HOST, WEB6).startswith("web1 saw")
    view = stack.json("verify", "t")
    assert view["differences"] == []
    assert {(path["endpoint"], path["address"]) for path in view["outside"] if path["incoming"]} == {
        ("web1:eth0", "198.19.0.2"),
        ("web1:eth0", WEB6),
        ("web2:eth0", RESOLVED),
        ("mail1:eth0", ROUTED),
        ("mail1:eth0", MAIL6),
    }
    assert "All is well" in stack.cli("status")
    assert "The host forwards it" in " ".join(stack.cli("trace", "web1", FAR4).split())
    assert "address of the exit host" in " ".join(stack.call("trace", "web1", HOST6).stdout.split())


@contextmanager
def second_network():
    """Give the host a private network, like virbr0, with the namespace `guest` in it."""
    run("ip", "netns", "add", "guest")
    script = """
        ip link add inner0 up type veth peer name eth0 netns guest
        ip address add 192.168.122.1/24 dev inner0; ip address add fd00:122::1/64 dev inner0 nodad
        ip -n guest link set eth0 up
        ip -n guest address add 192.168.122.2/24 dev eth0
        ip -n guest address add fd00:122::2/64 dev eth0 nodad
        ip -n guest route add default via 192.168.122.1; ip -n guest route add default via fd00:122::1
    """
    try:
        run("sh", "-ec", script)
        yield
    finally:
        run("ip", "link", "delete", "inner0")
        run("ip", "netns", "delete", "guest")


@pytest.mark.soak_on_kernel
def test_a_trace_agrees_with_the_host(stack, apply):
    closed = (
        TOPOLOGY.replace(f'"{WEB6}/80"]', f'"{WEB6}/80"], acls: closed')
        + "acls: {closed: [{direction: in, action: allow, protocol: tcp, ports: 22}]}\n"
    )

    def trace(*arguments):
        result = stack.call("trace", *arguments)
        return result.returncode, " ".join((result.stdout + result.stderr).split())

    with second_network():
        for text, is_open in ((TOPOLOGY, True), (closed, False)):
            code, output = apply(text)
            assert code == 0, output
            with serving("web1"):
                assert bool(ask("mail1", HOST4, 8080, seconds=3)) == is_open
            for source in (["mail1"], ["red-exit", "--packet", f"ip_src={FAR4}"]):
                code, output = trace(source[0], HOST4, "--tcp", "8080", *source[1:])
                assert code == (0 if is_open else 2) and "web1" in output, output
            for port in ("80", "8080"):
                code, output = trace("outside", "web1", "--tcp", port)
                assert code == (0 if is_open else 2) and "10.1.0.11:80" in output, output
        until(lambda: "forward blocked" in stack.call("status").stdout, "status names the closed forward")
        assert "no port forward or floating IP" in trace("outside", "web1", "--tcp", "22")[1]
        assert f"destination {ROUTED} becomes 10.2.0.12" in trace("outside", "mail1")[1]
        assert "source 10.1.0.11 becomes the host's address" in trace("web1", "outside")[1]
        assert "web1:eth0" in stack.cli("top", "--once", "--interval", "0.1").split()
        assert "web1:eth0: no inbound rule allows the packet" in trace("lab1", HOST4, "--tcp", "8080")[1]
        code, output = trace("mail1", "192.168.122.2")
        assert code == 2 and "does not lead to 192.168.122.2" in output, output


@pytest.mark.soak_on_kernel
def test_destroy_returns_when_the_host_is_as_before(stack, apply):
    def count_events():
        return " ".join(stack.cli("events").split()).count("topology t was destroyed")

    before, events = host_settings(), count_events()
    for _ in range(3):
        assert apply()[0] == 0
        stack.cli("destroy", "t", "--yes")
        assert host_settings() == before
    until(lambda: count_events() == events + 3, "each destroy has one event")


def test_flows_protect_the_hosts_without_nftables_and_without_the_daemon(stack, apply):
    with second_network():
        host = stack.json("show", "hosts")[0]["name"]
        hosts = f"hosts: {{{host}: {{}}, far: {{address: {PEER}}}}}\n"
        text = TOPOLOGY.replace("through_host: true", f"through_host: {host}")
        _, output = apply(
            hosts + text.replace("{kind: bridge}", f"{{kind: bridge, host: {host}}}"), "--no-wait"
        )
        until(lambda: "web1" in run("ip", "netns") and "fd00:2::" in run("ip", "-6", "route"), output)
        until_pinged("web1", FAR6, output)
        stack.kill_daemon()
        try:
            release_copies()
            run("nft", "flush", "ruleset")
            assert not run("nft", "list", "tables")
            own = HOST4, HOST6, "192.168.122.1", "192.168.122.255", "fd00:122::1", "198.19.0.1", "198.19.0.5"
            for sender in ("web1", "mail1", "lab1"):
                assert datagrams_that_arrive(sender, HOST, *own, "fd00:a::1", "2001:db8:1::") == set()
                assert datagrams_that_arrive(sender, PROVIDER, PEER, FAR4) == {FAR4}
            assert datagrams_that_arrive("web1", "lab1", LAB6) == set()
        finally:
            stack.cli("up")
        with serving(PROVIDER):
            assert (
                until(lambda: ask("web1", FAR4, seconds=1), "the table is back") == f"{PROVIDER} saw {HOST4}"
            )


def test_the_host_forwards_for_nothing_else(applied):
    with second_network():
        for route in (
            f"192.168.122.0/24 via {HOST4}",
            f"198.19.0.0/16 via {HOST4}",
            f"fd00::/16 via {HOST6}",
        ):
            run("ip", "-n", PROVIDER, "route", "add", *route.split())
        guest = "192.168.122.2", "fd00:122::2"
        assert datagrams_that_arrive(PROVIDER, "guest", *guest) == set()
        assert datagrams_that_arrive("web1", "guest", *guest) == set()
        assert datagrams_that_arrive("guest", PROVIDER, FAR4, FAR6) == set()
        assert datagrams_that_arrive(PROVIDER, "lab1", LAB6) == set()
        with serving("web1"):
            assert ask(PROVIDER, "198.19.0.2", 8080, seconds=1) == ""

        # Another program, such as libvirt, now turns forwarding on for its own network.
        try:
            run("sysctl", "-qw", "net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1")
            until(
                lambda: datagrams_that_arrive(PROVIDER, "guest", *guest) == set(guest), "the limits are gone"
            )
            assert datagrams_that_arrive("web1", "guest", *guest) == set()
        finally:
            run("sysctl", "-qw", "net.ipv6.conf.eth0.accept_ra=1")  # It stays 2 for the other program.
            run("sysctl", "-qw", "net.ipv4.ip_forward=0", "net.ipv6.conf.all.forwarding=0")
        with serving(PROVIDER):
            until(lambda: ask("web1", FAR4, seconds=1) and ask("web1", FAR6, seconds=1), "forwarding is back")


@pytest.mark.userspace_only
def test_a_default_route_from_router_advertisements_stays(apply):
    advertisement = bytes([134, 0, 0, 0, 64, 0]) + (1800).to_bytes(2) + bytes(8)

    def advertise():
        with socket_in(PROVIDER, socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6) as router:
            router.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"down0")
            router.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, 255)
            router.sendto(advertisement, ("ff02::1", 0))
        return "proto ra" in run("ip", "-6", "route")

    run("ip", "-6", "route", "delete", "default")
    try:
        until(advertise, "the host has its route")
        for text in (TOPOLOGY.replace("2001:db8:", "fd01:"), TOPOLOGY):
            assert apply(text)[0] == 0
            assert "proto ra" in run("ip", "-6", "route")
            run("ip", "-6", "route", "delete", "default")
            until(advertise, "the host still accepts advertisements", 20)
    finally:
        run("sh", "-c", "ip -6 route flush default; ip route add ::/0 via fe80::1 dev eth0")


@pytest.mark.soak_on_kernel
def test_the_router_follows_a_new_address_and_a_new_default_route(applied):
    with serving(PROVIDER, "web1"):
        script = f"""
            ip link add wlan0 up type veth peer name air0 netns {PROVIDER}
            ip -n {PROVIDER} address add 192.168.7.1/24 dev air0; ip -n {PROVIDER} link set air0 up
            ip address add 192.168.7.20/24 dev wlan0
            ip route add 128.0.0.0/1 via 192.168.7.1
        """
        run("sh", "-ec", script)
        try:
            until(
                lambda: ask("web1", FAR4, seconds=1) == f"{PROVIDER} saw 192.168.7.20", "the new way is used"
            )
            run("ip", "address", "add", "192.168.7.21/24", "dev", "wlan0")
            until(lambda: ask(PROVIDER, "192.168.7.21", 8080, seconds=1), "the forward has the new address")
            assert run("sysctl", "-n", "net.ipv4.conf.eth0.forwarding").strip() == "0"
        finally:
            run("ip", "link", "delete", "wlan0")
        until(lambda: ask("web1", FAR4, seconds=1) == f"{PROVIDER} saw {HOST4}", "the old way is used again")


def test_a_stream_of_datagrams_recovers_from_a_deleted_table(stack, applied):
    run("nft", "add table inet other; add chain inet other track { type filter hook input priority 0; }")
    run("nft", "add rule inet other track ct state new counter")
    try:
        with serving("web1"), socket_in(PROVIDER, socket.AF_INET, socket.SOCK_DGRAM, 0) as client:
            client.settimeout(0.5)
            stack.kill_daemon()
            release_copies()
            run("nft", "flush table inet vswitchctl-exit")
            client.sendto(b"?", (HOST4, 8080))
            stack.cli("up")

            def is_answered():
                client.sendto(b"?", (HOST4, 8080))
                try:
                    return client.recv(100)
                except TimeoutError:
                    return None

            until(is_answered, "the same client reaches the forward", 20)
            run("nft", "flush table inet vswitchctl-exit")
            until(lambda: "masquerade" in run("nft", "list table inet vswitchctl-exit"), "the rules are back")
    finally:
        run("nft", "delete table inet other")


def test_the_host_reports_a_smaller_ipv6_mtu_from_its_own_address(applied):
    output = run(
        "sh", "-c", f"ip netns exec {PROVIDER} ping -c2 -w5 -Mdo -s1440 -I {FAR6} {MAIL6} 2>&1 || true"
    )
    assert f"From {HOST6} icmp_seq=1 Packet too big: mtu=1400" in output


@pytest.mark.userspace_only
def test_no_firewall_is_blamed_for_a_packet_that_the_exit_itself_drops(stack, applied):
    with second_network():
        assert datagrams_that_arrive("guest", "mail1", MAIL6) == set()
        assert exit_faults(stack) == []


@pytest.mark.soak_on_kernel
def test_status_names_a_forward_policy_and_its_remedy_works(stack, applied):
    assert exit_faults(stack) == []
    run("iptables", "-P", "FORWARD", "DROP")
    try:
        faults = until(lambda: len(found := exit_faults(stack)) == 2 and found, "both routers are reported")
        assert all("drops the IPv4 packets of router" in fault["reason"] for fault in faults)
        for fault in faults:
            assert fault["remedy"].startswith("The cause is the policy of chain ip filter FORWARD.")
            for command in fault["remedy"].partition(": ")[2].split("; "):
                run(*shlex.split(command))
        until(lambda: not exit_faults(stack), "the fault is gone")
        with serving("web1"):
            assert ask(PROVIDER, HOST4, 8080).startswith("web1")
            run("iptables", "-D", "FORWARD", "-o", RED, "-j", "ACCEPT")
            until(
                lambda: not ask(PROVIDER, HOST4, 8080, seconds=1) and exit_faults(stack),
                "the drop is reported",
            )
            assert "drops new connections to router red" in exit_faults(stack)[0]["reason"]
            run("iptables", "-P", "FORWARD", "ACCEPT")
            with stack.http() as http:
                request = {"source": "outside", "to": HOST4, "protocol": "tcp", "port": 8080}
                view = http.post("/trace", json=request).json()
                assert view["forth"]["verdict"] == "unknown", view["sentence"]
                assert ask(PROVIDER, HOST4, 8080).startswith("web1")
                until(lambda: http.post("/trace", json=request).json()["delivered"], "the trace succeeds")
    finally:
        run("sh", "-c", "iptables -P FORWARD ACCEPT; iptables -F FORWARD; ip6tables -F FORWARD")


@pytest.mark.userspace_only
@pytest.mark.parametrize(
    ("rule", "is_refused"),
    [
        ("PREROUTING ! -i docker0 -p tcp --dport 8080 -j DNAT --to 172.17.0.2:80", True),
        (f"PREROUTING -d {HOST4} -p tcp --dport 8000:8100 -j REDIRECT", True),
        ("PREROUTING -p tcp -m multiport --dports 81,8070:8090 -j DNAT --to 172.17.0.2:80", True),
        ("PREROUTING -d 127.0.0.1 -p tcp --dport 8080 -j DNAT --to 172.17.0.2:80", False),
        ("PREROUTING -i wg0 -p tcp --dport 8080 -j DNAT --to 172.17.0.2:80", False),
        ("PREROUTING -p tcp --dport 7 -j DNAT --to 172.17.0.2:80", False),
        ("OUTPUT -p tcp --dport 8080 -j REDIRECT", False),
    ],
)
def test_a_port_that_the_firewall_forwards_is_refused(apply, rule, is_refused):
    run("iptables", "-t", "nat", "-A", *rule.split())
    try:
        code, output = apply()
    finally:
        run("iptables", "-t", "nat", "-D", *rule.split())
    assert bool(code) == is_refused, output
    assert ("port 8080, because the host's firewall already forwards it" in output) == is_refused


@pytest.mark.userspace_only
def test_the_ports_and_addresses_of_the_host_are_refused(apply):
    with serving(HOST, port=8080):
        assert "cannot forward tcp port 8080, because the host itself listens on it" in apply()[1]
    for old, new, message in (
        (ROUTED, HOST4, f"address {HOST4}"),
        (ROUTED, HOST4, "write a port forward without the key 'address'"),
        (ROUTED, "203.0.113.1", "is a next hop of the host"),
        ("2001:db8:1:0:1::/80", "2001:db8:1::/64", "use a smaller subnet"),
        ("2001:db8:1:0:1::", "2001:db8:1::", "contains neither the host's address nor its gateway"),
        ("198.19.0.4/30", "203.0.113.0/28", "choose another subnet with the router's key 'transit'"),
    ):
        code, output = apply(TOPOLOGY.replace(old, new))
        assert code and message in output, output
    assert apply()[0] == 0
    second = """
        name: u
        networks: {n: {subnets: [10.9.0.0/24, "fd00:9::/64"], gateway: [10.9.0.1, "fd00:9::1"]}}
        routers: {r: {networks: n, through_host: true, forwards: {port: 9000-9100, to: u1}}}
        nodes:
          br-u: {kind: bridge}
          u1: {kind: namespace, bridge: br-u, interfaces: {e: {network: n, ip: auto}}}
    """
    assert "already uses the forwarded port tcp 8080" in apply(second.replace("9000", "8000"))[1]
    assert (
        "already uses the route to the subnet fd00:2::/64"
        in apply(second.replace("9::/64", "2::/48").replace("9::1", "2::1"))[1]
    )
    assert apply(second)[0] == 0
    until_pinged("u1", FAR6, "the second topology reaches the outside")
    assert datagrams_that_arrive("u1", "lab1", LAB6) == set()


@pytest.mark.userspace_only
def test_a_later_server_of_root_keeps_its_port(stack, applied):
    with serving(HOST, port=8080):
        until(lambda: ask(PROVIDER, HOST4, 8080, seconds=1).startswith("host"), "the host has its port")
        until(
            lambda: "a program of the host listens" in " ".join(stack.call("status").stdout.split()),
            "reported",
        )


FORWARDED = """
name: t
networks:
  NETWORK: {subnets: 10.1.0.0/24, gateway: 10.1.0.1}
  mail: {subnets: 10.2.0.0/24, gateway: 10.2.0.1}
routers:
  red:
    networks: [NETWORK, mail]
    through_host: true
    forwards: [{port: 8080, to: "web1:80"}, {port: 81, to: web1}]
nodes:
  br-a: {kind: bridge}
  web1: {kind: namespace, bridge: br-a, interfaces: {eth0: {network: NETWORK, ip: 10.1.0.11/24}}}
  mail1: {kind: namespace, bridge: br-a, interfaces: {eth0: {network: mail, ip: 10.2.0.12/24}}}
"""


@pytest.mark.parametrize(("outer", "inner"), [(8080, 80), (81, 81)])
def test_a_plan_doubts_only_the_forwarded_connections_from_inside(stack, apply, tmp_path, outer, inner):
    assert apply(FORWARDED.replace("NETWORK", "web"))[0] == 0
    until_pinged("web1", FAR4, "the router works")
    renamed = FORWARDED.replace("NETWORK", "front")
    (tmp_path / "renamed.yaml").write_text(renamed)
    with ExitStack() as opened:
        listener = opened.enter_context(socket_in("web1", socket.AF_INET, socket.SOCK_STREAM))
        listener.bind(("", inner))
        listener.listen()
        ends = {}
        for name in (PROVIDER, HOST, "mail1"):
            client = opened.enter_context(socket_in(name, socket.AF_INET, socket.SOCK_STREAM))
            client.connect((HOST4, outer))
            ends[name] = client, opened.enter_context(listener.accept()[0])
        plan = json.loads(stack.call("plan", str(tmp_path / "renamed.yaml"), "--json").stdout)
        listed = {one["source_port"] for entry in plan["interruptions"] for one in entry["connections"]}
        assert {name for name, (client, _) in ends.items() if client.getsockname()[1] in listed} == {
            HOST,
            "mail1",
        }
        assert apply(renamed)[0] == 0
        client, server = ends[PROVIDER]
        server.sendall(b"first")
        assert client.recv(9) == b"first"
