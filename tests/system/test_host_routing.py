"""A router with `through_host` lives beside the host's routes, routing rules and saved firewall."""

import json
import socket
import threading
from contextlib import closing, contextmanager, suppress
from ipaddress import IPv4Address, ip_network
from itertools import count

import pytest

from tests.support.commands import run
from tests.support.scenarios.rented_server import (
    FAR4,
    FAR6,
    HOST,
    HOST4,
    HOST6,
    PROVIDER,
    ROUTED,
    ask,
    host_settings,
    serving,
)
from tests.support.scenarios.used_host import (
    HOST_IN_OFFICE,
    OFFICE,
    OFFICE4,
    OFFICE6,
    PATHS_OF_THE_HOST,
    TOPOLOGY,
    foreign_forwarding,
    problems,
    record,
    reload_saved_ruleset,
    used_host,
)
from tests.support.traffic.frames import socket_in
from tests.support.waiting import until
from vswitchctl.drivers.through_host.routes import MAX_ROUTES, RoutingEvents, list_routes
from vswitchctl.features.host_firewall.health import find_saved_tables

TRANSIT = "198.19.0.0/30"
ROUTER = TOPOLOGY.replace("through_host: true", f"through_host: true, transit: {TRANSIT}")
HOST_PORT = """
name: t
networks: {web: {subnets: [10.2.3.0/24, "fd00:2:3::/64"]}}
nodes:
  br-a: {kind: bridge}
  host:
    {kind: host-port, bridge: br-a, interfaces: {web0: {network: web, ip: [10.2.3.9/24, "fd00:2:3::9/64"]}}}
"""


@pytest.fixture
def apply(stack, tmp_path):
    def apply_text(text=ROUTER, *options):
        (tmp_path / "t.yaml").write_text(text)
        result = stack.call("apply", str(tmp_path / "t.yaml"), "--yes", *options)
        return result.returncode, " ".join((result.stdout + result.stderr).split())

    with used_host():
        before = host_settings()
        yield apply_text
        for topology in stack.json("show", "topologies"):
            stack.cli("destroy", topology["name"], "--yes")
        assert host_settings() == before


@pytest.fixture
def applied(apply):
    code, output = apply()
    assert code == 0, output
    until(lambda: ask("web1", FAR4, seconds=1) and ask("web1", FAR6, seconds=1), "the VM gets out")


@contextmanager
def added(*commands):
    """Run `ip` with each command, and afterwards with 'delete' in the place of 'add'."""
    try:
        for command in commands:
            run("ip", *command.split())
        yield
    finally:
        for command in reversed(commands):
            run("ip", *command.replace("add ", "delete ").split(), check=False)


def vpn():
    """Make the office a second way to the internet, which the routing table 52 takes."""
    return added(
        *(f"-n {OFFICE} address add {address} dev eth0" for address in (FAR4, f"{FAR6} nodad")),
        *(f"route add default via {address} table 52" for address in (OFFICE4, OFFICE6)),
    )


def until_served_by(server, *addresses):
    for address in addresses:
        until(lambda to=address: ask("web1", to, seconds=1).startswith(server), f"{server} has {address}")


def trace(stack, address):
    result = stack.call("trace", "web1", address, "--tcp", "80")
    return result.returncode, " ".join(result.stdout.split())


def test_the_vms_follow_routing_rules(stack, applied):
    with vpn():
        with added("-4 rule add pref 5270 table 52", "-6 rule add pref 5270 table 52"):
            until_served_by(OFFICE, FAR4, FAR6)
            assert problems(stack) == [] and trace(stack, FAR4)[0] == 0
        until_served_by(PROVIDER, FAR4, FAR6)
        with added(
            f"rule add pref 200 from {TRANSIT} table 52", "-6 rule add pref 200 from fd00:1::/64 table 52"
        ):
            until_served_by(OFFICE, FAR4, FAR6)
            assert ask(HOST, FAR4).startswith(PROVIDER)
            assert problems(stack) == [] and trace(stack, FAR4)[0] == 0


@pytest.mark.parametrize(
    ("rule", "named"),
    [
        ("pref 50 table 52", "routing rule 50 (lookup 52) keeps the replies"),
        (f"pref 200 from {TRANSIT} prohibit", "routing rule 200 (prohibit) leaves the packets"),
    ],
)
def test_a_rule_that_cuts_the_vms_off_is_named(stack, applied, rule, named):
    with vpn(), added(f"rule add {rule}"):
        assert ask(HOST, FAR4) and not ask("web1", FAR4, seconds=1)
        (problem,) = until(lambda: problems(stack), "status reports the rule")
        assert named in problem["reason"]
        code, output = trace(stack, FAR4)
        assert code == 2 and named in output, output
    until_served_by(PROVIDER, FAR4)


def test_downloads_pass_a_small_mtu_without_icmp(applied):
    def send(server):
        with server.accept()[0] as connection:
            connection.sendall(bytes(200_000))

    # The provider's side keeps its MTU, so the host's device drops large packets in silence.
    run("ip", "link", "set", "eth0", "mtu", "1400")
    run("ip", "netns", "exec", PROVIDER, "ethtool", "-K", "down0", "tso", "off", "gso", "off")
    with socket_in(PROVIDER, socket.AF_INET6, socket.SOCK_STREAM, 0) as server:
        server.bind(("::", 81))
        server.listen()
        for family, address in ((socket.AF_INET, FAR4), (socket.AF_INET6, FAR6)):
            sender = threading.Thread(target=send, args=[server])
            sender.start()
            with socket_in("web1", family, socket.SOCK_STREAM, 0) as client:
                client.connect((address, 81))
                assert len(client.makefile("rb").read()) == 200_000
                assert client.getsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG) <= 1360
            sender.join()


def test_a_stream_of_datagrams_moves_to_the_address_of_a_new_provider(applied):
    with socket_in("web1", socket.AF_INET, socket.SOCK_DGRAM, 0) as client:
        client.settimeout(0.5)

        def seen_as():
            client.sendto(b"?", ("203.0.113.1", 80))
            with suppress(TimeoutError):
                return client.recv(100).decode().split()[-1]

        assert until(seen_as, "the stream runs") == HOST4
        with added(
            f"-n {PROVIDER} address add 192.0.2.1/24 dev down0",
            f"-n {PROVIDER} route add 192.0.2.20 dev down0 src 203.0.113.1",
            "address add 192.0.2.20/24 dev eth0",
            "route add 128.0.0.0/1 via 192.0.2.1",
        ):
            until(lambda: seen_as() == "192.0.2.20", "the stream moves", 20)


def test_a_saved_ruleset_loads_and_its_stale_copy_changes_nothing(stack, apply, tmp_path):
    with foreign_forwarding():
        until(lambda: len(record(*PATHS_OF_THE_HOST)) == len(PATHS_OF_THE_HOST) - 1, "the host forwards")
    assert apply()[0] == 0
    until_served_by(PROVIDER, FAR4, FAR6)
    run("ip", "link", "add", "virbr9", "type", "bridge")
    try:
        run("nft", "add", "element", "inet", "vswitchctl-exit", "bridges", '{ "virbr9" . "virbr9" }')
        reload_saved_ruleset(tmp_path / "saved.conf")
    finally:
        run("ip", "link", "delete", "virbr9")
    until_served_by(PROVIDER, FAR4, FAR6)
    assert not record((PROVIDER, OFFICE4, 80), (PROVIDER, OFFICE6, 80))
    stack.cli("destroy", "t", "--yes")
    (tmp_path / "clean.conf").write_text(run("nft", "list", "ruleset"))
    (finding,) = find_saved_tables(tmp_path / name for name in ("saved.conf", "clean.conf", "missing.conf"))
    assert "saved.conf" in finding.remedy

    with foreign_forwarding(), serving(HOST, port=8080):
        paths = *PATHS_OF_THE_HOST, (HOST, HOST4, 8080)
        before = record(*paths)
        assert len(before) == len(paths)
        run("nft", "-f", str(tmp_path / "saved.conf"))
        try:
            assert record(*paths) == before
            assert ask(PROVIDER, HOST4, 8080, kind=socket.SOCK_DGRAM) and ask(PROVIDER, HOST6, 8080)
        finally:
            run("nft", "delete", "table", "inet", "vswitchctl-exit")


@pytest.mark.parametrize(
    ("text", "route"),
    [
        (HOST_PORT, f"10.2.0.0/16 via {OFFICE4}"),
        (HOST_PORT, f"10.2.3.0/24 via {OFFICE4} metric 100"),
        (HOST_PORT, f"fd00:2::/32 via {OFFICE6} table 52"),
        (ROUTER, "198.18.0.0/15 dev eth1 table 52"),
        (ROUTER, f"fd00:1::/80 via {OFFICE6}"),
        (ROUTER.replace("forwards:", "floating: {10.9.9.9: web1}, forwards:"), f"10.9.0.0/16 via {OFFICE4}"),
    ],
    ids=["wider", "equal", "ipv6", "transit", "narrower", "floating"],
)
def test_a_prefix_behind_a_route_of_the_host_needs_consent(stack, apply, text, route):
    named = f"overlaps the host's route to {route.split()[0]} through eth1"
    with added(f"route add {route}"):
        code, output = apply(text)
        assert code == 1 and "add --accept host-route-overlaps" in output, output
        code, output = apply(text, "--accept", "host-route-overlaps")
        assert code == 0 and named in output, output
        (finding,) = route_findings(stack)
        assert named in finding["found"]


def route_findings(stack):
    findings = json.loads(stack.call("doctor", "--json").stdout)
    return [one for one in findings if one["check"] == "host routes"]


def test_a_later_route_causes_a_warning_and_no_fault(stack, apply):
    with added(f"route add 0.0.0.0/1 via {OFFICE4}"):
        assert "overlaps" not in apply(HOST_PORT)[1]
        assert route_findings(stack) == []
    with added(f"route add 10.0.0.0/8 via {OFFICE4} table 52"):
        (finding,) = route_findings(stack)
        assert "route to 10.0.0.0/8 through eth1 in table 52" in finding["found"]
        assert "warning" in stack.cli("status") and problems(stack) == []
        with added(finding["remedy"].partition(": ip ")[2]):
            assert route_findings(stack) == []


def test_the_routes_of_a_full_table_are_neither_read_nor_followed(tmp_path):
    def add_learned_routes(numbers):
        lines = (f"route add {IPv4Address('11.0.0.0') + n} via {OFFICE4} proto bgp\n" for n in numbers)
        (tmp_path / "routes").write_text("".join(lines))
        run("ip", "-batch", str(tmp_path / "routes"))

    def listed():
        return {str(route.to) for route in list_routes(watched)}

    watched = [ip_network("11.0.0.0/31")]
    with used_host(), added(f"route add 11.0.0.0/8 via {OFFICE4} table 52"):
        add_learned_routes([0])
        assert listed() == {"11.0.0.0/8", "11.0.0.0/32"}
        add_learned_routes(range(2, MAX_ROUTES + 2))
        assert listed() == {"11.0.0.0/8"}
        with closing(RoutingEvents()) as events:

            def is_noticed(number):
                events.have_arrived(watched)
                add_learned_routes([number])
                return events.have_arrived(watched)

            # The new devices cause events of their own for a moment.
            elsewhere = count(2 * MAX_ROUTES)
            until(lambda: not is_noticed(next(elsewhere)), "a route to elsewhere is ignored")
            assert is_noticed(1)


def test_a_route_without_a_next_hop_opens_one_further_network(stack, apply):
    routes = 'routes: [{to: 192.168.50.0/25}, {to: "fd00:50::/112"}, {to: 10.20.0.0/16}], forwards:'
    opened = ROUTER.replace("forwards:", routes)
    closed = "192.168.50.200", "fd00:50::1:2"
    with added(*(f"-n {OFFICE} address add {one} dev eth0" for one in (*closed, "10.20.0.5"))):
        assert apply()[0] == 0
        code, output = apply(opened)
        assert code == 0 and "can then reach 192.168.50.0/25" in output, output
        assert "not fully compared: route 192.168.50.0/25" in output
        stack.cli("verify", "t")
        until_served_by(f"{OFFICE} saw {HOST_IN_OFFICE}", OFFICE4)
        until_served_by(f"{OFFICE} saw fd00:50::1", OFFICE6)
        from_vm = [("web1", address, 80) for address in (*closed, HOST_IN_OFFICE, "fd00:50::1")]
        from_others = (OFFICE, FAR4, 80), (PROVIDER, OFFICE4, 80), (OFFICE, HOST4, 8080)
        with serving("web1"):
            assert not record(*from_vm, *from_others)
        codes = [trace(stack, address)[0] for address in (OFFICE4, OFFICE6, *closed, HOST_IN_OFFICE)]
        assert codes == [0, 0, 2, 2, 2]
        with added(f"route add 10.20.0.0/24 via {OFFICE4}"):
            until_served_by(OFFICE, "10.20.0.5")
        assert apply(opened.replace("forwards:", f"floating: {{{ROUTED}: web1}}, forwards:"))[0] == 0
        until_served_by(f"{PROVIDER} saw {ROUTED}", FAR4)
        until_served_by(f"{OFFICE} saw {HOST_IN_OFFICE}", OFFICE4)
        assert "not fully compared: route 192.168.50.0/25" in apply()[1]
        assert not record(("web1", OFFICE4, 80), ("web1", OFFICE6, 80))


def test_a_port_forward_opens_on_the_address_that_it_names(stack, apply):
    named = ROUTER.replace("port: 8080", f"port: 8080, host_address: {HOST_IN_OFFICE}")
    assert "the host itself listens on it" in apply(named.replace("8080", "22"))[1]
    assert "'host_address'" in apply(named.replace("host_address", "address"))[1]
    assert apply(named)[0] == 0
    with serving("web1"):
        assert ask(OFFICE, HOST_IN_OFFICE, 8080) == f"web1 saw {OFFICE4}"
        assert ask(HOST, HOST_IN_OFFICE, 8080).startswith("web1")
        assert not record((PROVIDER, HOST4, 8080), (OFFICE, FAR4, 80), ("web1", OFFICE4, 80))
        assert ask("web1", HOST_IN_OFFICE, 8080).startswith("web1")
        # The switch itself closes the port at the host's other addresses, so a flushed table opens nothing.
        closed = stack.call("trace", "web1", HOST4, "--tcp", "8080").stdout
        assert "dropped on bridge br-a: the destination is an address of" in " ".join(closed.split())
        source = "--packet", f"ip_src={OFFICE4}", "--tcp", "8080"
        assert "web1" in stack.cli("trace", "edge-exit", HOST_IN_OFFICE, *source)

        # The address of another system is never translated.
        with serving(OFFICE, port=8080):
            assert "stays closed until" in apply(named.replace(HOST_IN_OFFICE, OFFICE4))[1]
            assert ask(HOST, OFFICE4, 8080).startswith(OFFICE)
            assert f"has the address {OFFICE4}" in until(lambda: problems(stack), "reported")[0]["reason"]
