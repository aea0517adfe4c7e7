"""`trace --send` tells the faults of a guest apart, and leaves no harm behind."""

import select
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.commands import inside, run
from tests.support.daemon.traces import traced
from tests.support.scenarios.probes import SERVER, SITE, changed, firewall, half_open, isp, listen, probed
from tests.support.traffic.pings import until_pinged
from tests.support.waiting import until
from vswitchctl.diagnostics.probing.local_host import MAX_RATE
from vswitchctl.runtime.time_scale import scaled

pytestmark = pytest.mark.both_datapaths
VERSIONS = pytest.mark.parametrize("version", [4, 6])


@pytest.fixture(scope="module")
def site(shared, tmp_path_factory):
    file = tmp_path_factory.mktemp("probes") / "t.yaml"
    file.write_text(SITE)
    with isp():
        shared.apply(file)
        with listen("db") as server, listen("isp"), listen("audited"):
            until_pinged("web", "fd00:2::20", "the network works")
            until_pinged("web", SERVER, "the network works")
            yield shared
            assert not select.select([server], [], [], 0)[0], "the service has seen a connection"
        shared.cli("destroy", "t", "--yes")


def rerouted(namespace: str, peer: str, way: str):
    """Give a peer its own route. If an IPv6 gateway is silent, Linux would try the default route next."""
    subnet = f"{peer}/64" if ":" in peer else f"{peer}/31"
    change = f"ip route add {peer} {way}; ip route add unreachable {subnet}"
    undo = f"ip route delete {peer}; ip route delete unreachable {subnet}; ip neigh flush all"
    return changed(namespace, change, undo)


def assert_verdict(result, outcome, guest, *words):
    assert (result["outcome"], result["guest"]) == (outcome, guest), result
    assert all(word in result["sentence"] for word in words), result["sentence"]
    until(lambda: not half_open("db"), "no half-open connection is left", scaled(0.5))


@pytest.mark.ci
@VERSIONS
def test_a_listener_a_closed_port_and_an_echo(site, version):
    told = site.cli("trace", "web", "db", "--tcp", "80", "--ip", str(version), "--send")
    assert "a service listens on port 80 of db" in told and "has not used the source's own resolver" in told
    assert "firewall, address or routes, of which 'ip route get" in told
    told = site.cli("trace", "web", "db", "--tcp", "81", "--ip", str(version), "--send", code=2)
    assert "refuses port 81" in told and "ss -ltn" in told
    assert_verdict(probed(site, "web", "db", version=version), "answered", "", "db:eth0 answers the echo")


@VERSIONS
def test_a_probe_passes_a_firewall_that_demands_the_mss_of_an_ordinary_client(site, version):
    with firewall("db", "tcp flags syn tcp option maxseg size 536-65535 accept; tcp flags syn drop"):
        assert_verdict(probed(site, "web", "db", 80, version=version), "answered", "")


def test_a_plain_trace_sends_nothing_and_mentions_the_option(site):
    with firewall("db", "tcp dport 80 counter"):
        assert "add --send" in site.cli("trace", "web", "db", "--tcp", "80")
        assert "packets 0 " in inside("nft", "list", "ruleset", namespace="db")
    assert "--send" not in site.cli("trace", "web", "front2", "--udp", "80")


@VERSIONS
@pytest.mark.parametrize(
    ("rule", "outcome", "words"),
    [
        ("tcp dport 80 reject with icmpx admin-prohibited", "rejected", "'prohibited': its firewall rejects"),
        ("tcp dport 80 reject", "rejected", "its firewall rejects the packet;"),
        ("tcp dport 80 reject with tcp reset", "refused", "or its firewall rejects with a reset"),
        (
            "tcp dport 80 drop",
            "silent",
            "it answers an echo request, so its firewall or policy routing drops",
        ),
        (
            "ip protocol icmp drop; icmpv6 type echo-request drop; tcp dport 80 drop",
            "silent",
            "also to an echo",
        ),
    ],
)
def test_the_firewall_of_the_destination(site, version, rule, outcome, words):
    with firewall("db", rule):
        assert_verdict(probed(site, "web", "db", 80, version=version), outcome, "db:eth0", words)


@pytest.mark.parametrize(
    ("guest", "peer", "way", "outcome", "words"),
    [
        ("db", "10.1.0.10", "via 10.2.0.254", "silent", "10.2.0.254, either as a wrong gateway"),
        ("db", "fd00:1::10", "via fd00:2::fe", "silent", "fd00:2::fe, either as a wrong gateway"),
        ("db", "10.1.0.10", "dev eth0", "wrong-mask", "instead of its gateway 10.2.0.1"),
        ("db", "fd00:1::10", "dev eth0", "wrong-mask", "instead of its gateway"),
        ("db", "10.1.0.10", "via 10.2.0.40", "misrouted", "wrong gateway"),
        ("db", "10.1.0.10", "dev lo", "silent", "this way back"),
        ("web", "10.2.0.20", "via 10.1.0.254", "unknown", "10.1.0.254, either as a wrong gateway"),
        ("web", "fd00:2::20", "via fd00:1::fe", "unknown", "fd00:1::fe, either as a wrong gateway"),
        ("web", "10.2.0.20", "dev eth0", "wrong-mask", "instead of its gateway 10.1.0.1"),
        ("web", "10.2.0.20", "via 10.1.0.40", "misrouted", "wrong gateway"),
    ],
)
def test_the_routes_of_either_guest(site, guest, peer, way, outcome, words):
    with rerouted(guest, peer, way):
        result = probed(site, "web", "db", 80, version=6 if ":" in peer else 4)
        assert_verdict(result, outcome, f"{guest}:eth0", words, f"in {guest}, run:")
        assert result["sentence"].startswith("the source web:eth0" if guest == "web" else "db:eth0")


def test_a_guest_that_asks_for_an_absent_neighbour_is_not_blamed_only_for_its_gateway(site):
    with firewall("db", "tcp dport 80 drop"), ThreadPoolExecutor() as threads:
        # With a deadline, ping would end at the first error, and so after three requests.
        threads.submit(inside, "ping", f"-c{scaled(6):.0f}", "-W1", "10.2.0.99", namespace="db", check=False)
        assert_verdict(probed(site, "web", "db", 80), "silent", "db:eth0", "drops port 80", "10.2.0.99")


def test_other_traffic_does_not_prove_a_wrong_gateway(site):
    with firewall("db", "meta l4proto { tcp, icmp } drop"), ThreadPoolExecutor() as threads:
        threads.submit(inside, "ping", f"-w{scaled(4):.0f}", "10.2.0.98", namespace="db", check=False)
        result = probed(site, "web", "db", 80)
        assert_verdict(result, "silent", "db:eth0", "its firewall drops it", "or for other traffic")


def test_silence_allows_policy_routing_and_a_slow_guest(site):
    rule = "ipproto tcp sport 80 blackhole"
    with changed("db", f"ip rule add {rule}", f"ip rule delete {rule}"):
        result = probed(site, "web", "db", 80)
        assert_verdict(result, "silent", "db:eth0", "policy routing", "more slowly than", "ip rule")


def test_a_source_with_a_firewall_leaves_no_half_open_connection(site):
    with firewall("web", "tcp sport 80 drop"):
        assert_verdict(probed(site, "web", "db", 80), "answered", "web:eth0", "did not react", "nft list")


def test_nat_and_the_outside(site):
    assert_verdict(probed(site, "web", SERVER, 80), "answered", "", f"port 80 of {SERVER}")
    assert_verdict(probed(site, "web", SERVER, 81), "refused", "", SERVER)
    assert_verdict(probed(site, "web", "203.0.113.6", 80), "unanswered", "", "left through up")
    with firewall("isp", "tcp dport 80 drop"):
        assert_verdict(probed(site, "web", SERVER, 80), "unanswered", "", "it answers an echo request")
    with firewall("isp", "tcp dport 80 reject with icmpx admin-prohibited"):
        assert_verdict(probed(site, "web", SERVER, 80), "rejected", "", SERVER)
    assert not half_open("isp")
    for source in ("web", "edge-host", "db"):
        assert_verdict(probed(site, source, "198.51.100.10", 8080), "answered", "", "port 80 of db:eth0")


def test_a_gateway_and_the_undeclared_machines_of_a_lan(site):
    assert_verdict(probed(site, "web", "10.1.0.1"), "answered", "", "10.1.0.1 answers")
    assert_verdict(probed(site, "edge-host", "198.51.100.1", 80), "answered", "", "port 80 of 198.51.100.1")
    assert_verdict(probed(site, "edge-host", "198.51.100.77", 80), "unanswered", "", "no machine answers")


def test_the_vlan_interface_of_a_namespace(site):
    assert_verdict(probed(site, "edge-host", "198.51.100.60", 81), "refused", "trunked:eth0.205")
    assert_verdict(probed(site, "trunked:eth0.205", "198.51.100.1", 80), "answered", "")


def test_an_undeclared_address_may_belong_to_an_endpoint(site):
    with changed("leased", "ip address add 198.51.100.151/24 dev eth0", "ip -4 address flush dev eth0"):
        assert_verdict(probed(site, "edge-host", "198.51.100.151", 81), "refused", "", "198.51.100.151")


def test_a_routed_address_that_nobody_has(site, tmp_path):
    file = tmp_path / "t.yaml"
    file.write_text(SITE.replace(", audit: true", "").replace("{network: wan}", "{network: back}"))
    site.apply(file)
    try:
        assert_verdict(probed(site, "web", "10.2.0.78", 80), "unanswered", "", "no machine answers")
    finally:
        file.write_text(SITE)
        site.apply(file)


def test_a_probe_claims_no_address_of_another_machine(site):
    result = probed(site, "leased", "198.51.100.1", 80, packet="ip_src=198.51.100.152")
    assert_verdict(result, "not-sent", "", "198.51.100.152")
    assert not inside("ip", "neighbour", "show", "198.51.100.152", namespace="isp")


@VERSIONS
def test_large_packets(site, version):
    assert_verdict(probed(site, "web", "db", 80, size=1500, version=version), "answered", "", "1500 bytes")
    with firewall("db", "meta length > 1300 drop"):  # The daemon would repair a namespace's MTU.
        for port in (None, 80):
            result = probed(site, "web", "db", port, size=1500, version=version)
            assert result["outcome"] == "too-large" and "db:eth0 is too small" in result["sentence"], result


def test_a_trace_doubts_a_bridged_packet_above_the_mtu_of_its_receiver(site):
    site.cli("trace", "198.51.100.1", "edge-host", "--size", "1500")
    assert "has an MTU of 1500" in site.cli("trace", "198.51.100.1", "edge-host", "--size", "1501", code=1)


def test_a_small_mtu_on_the_wire(site):
    with changed("isp", "ip link set eth0 mtu 1300", "ip link set eth0 mtu 1500"):
        assert_verdict(probed(site, "web", SERVER, size=1500), "too-large", "", "small packets return")


@pytest.mark.parametrize(("end", "words"), [("db", "it never got there"), ("web", "never arrived")])
def test_a_loss_that_the_simulation_cannot_see_is_reported_with_both_results(site, end, words):
    (device,) = (port["name"] for port in site.get("/ports") if f"{end}:eth0" in port["entity"])
    run("tc", "qdisc", "replace", "dev", device, "root", "pfifo", "limit", "0")
    try:
        result = probed(site, "web", "db", 80)
    finally:
        run("tc", "qdisc", "delete", "dev", device, "root")
    assert_verdict(result, "diverged", "", "the simulation takes", words)


def test_nothing_is_sent_that_an_acl_or_port_security_stops(site):
    with firewall("db", "meta l4proto tcp counter"):
        assert "was not sent" in site.cli("trace", "web", "db", "--tcp", "22", "--send", code=2)
        assert probed(site, "web", "db", 80, packet="ip_src=10.1.0.66")["outcome"] == "not-sent"
        assert "packets 0 " in inside("nft", "list", "ruleset", namespace="db")


def test_a_probe_leads_to_no_suggested_rule(site):
    assert "audit mode" in site.cli("trace", "web", "audited", "--tcp", "22", "--send", code=1)
    assert probed(site, "web", "audited", 80)["outcome"] == "answered"
    assert probed(site, "web", "audited", 81)["outcome"] == "refused"
    with firewall("audited", "tcp dport 80 drop"):
        assert probed(site, "web", "audited", 80)["outcome"] == "silent"
    with firewall("web", "tcp sport 80 drop"):
        assert probed(site, "web", "audited", 80)["outcome"] == "answered"
    inside("ping", "-c1", "10.2.0.30", namespace="web")
    inside("bash", "-c", "echo >/dev/udp/10.2.0.30/9", namespace="web")
    told = until(lambda: "udp" in (text := site.cli("acl", "suggest", "audited")) and text, "a suggestion")
    assert told.count("# new") == 1, told


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        ("web db --udp 80", "can only be a TCP SYN"),
        ("web db --tcp 0", "to a port above 0"),
        ("web db --any", "can only be a TCP SYN"),
        ("web db --tcp 80 --source-port 40000", "new connection"),
        ("web db --tcp 80 --established", "new connection"),
        ("web db --packet udp,udp_dst=53", "only IP addresses"),
        ("web outside --tcp 443", "a probe needs a real destination"),
        ("outside db --tcp 80", "would go to another machine"),
        ("203.0.113.5 198.51.100.10 --tcp 8080", "would go to another machine"),
        ("web --live", "cannot combine --live"),
    ],
)
def test_other_packets_and_sources_are_refused(site, arguments, words):
    done = site.call("trace", *arguments.split(), "--send")
    assert done.returncode == 1 and words in done.stderr, done


def test_an_address_can_name_the_source_and_the_log_names_the_caller(site):
    assert site.json("trace", "10.1.0.10", "db", "--tcp", "80", "--send")["probe"]["outcome"] == "answered"
    lines = [line for line in site.log().splitlines() if ' probed "t/web:eth0 tcp,' in line]
    assert "by=" in lines[-1] and "tcp_dst=80" in lines[-1] and "outcome=answered" in lines[-1]


@pytest.mark.alone
def test_the_rate_is_limited(site):
    start = time.monotonic()
    with ThreadPoolExecutor(16) as threads:
        results = list(threads.map(lambda _: probed(site, "web", "front2"), range(2 * MAX_RATE + 1)))
    assert time.monotonic() - start >= 2
    assert {result["outcome"] for result in results} == {"answered"}


@pytest.mark.alone
def test_an_answer_adds_little_time_and_silence_is_reported_soon(site):
    def seconds(action, repeats=9):
        times = []
        for _ in range(repeats):
            start = time.monotonic()
            action()
            times.append(time.monotonic() - start)
        return min(times)  # Other programs only add time.

    def trace():
        traced(site, "web", "db", protocol="tcp", port=80)

    added = seconds(lambda: probed(site, "web", "db", 80)) - seconds(trace)
    with firewall("web", "tcp sport 80 drop"):
        added_with_firewall = seconds(lambda: probed(site, "web", "db", 80)) - seconds(trace)
    with firewall("db", "meta l4proto { tcp, icmp } drop"):
        silence = seconds(lambda: site.cli("trace", "web", "db", "--tcp", "80", "--send", code=2), 1)
    print(f"{added=:.3f} {added_with_firewall=:.3f} {silence=:.2f}")
    assert max(added, added_with_firewall) <= scaled(0.3) and silence <= scaled(5)
