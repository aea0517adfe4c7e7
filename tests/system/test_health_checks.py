"""Let the targets of port forwards fail, and see with real connections which targets are used."""

import socket
from collections.abc import Iterator

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.installed.sockets import connect, listen, open_socket
from tests.support.scenarios.health_checks import (
    ADDRESS,
    BUCKETS,
    CLIENT,
    CLIENT_ADDRESS,
    HTTP_CHECKED,
    NAMESPACES,
    TARGETS,
    TCP_CHECKED,
    TOPOLOGY,
    WebServer,
    assert_targets_within_five_seconds,
    balanced,
    check_failure_and_return,
    check_waiting_clients_are_freed,
    repair_all,
    replying_targets,
    wait_for_targets,
)
from tests.support.traffic.frames import packet_socket
from tests.support.waiting import until
from vswitchctl.pipeline.client_shares import port_offset

pytestmark = pytest.mark.both_datapaths

Servers = dict[str, WebServer]

SPY_INTERFACE = "{network: web, ip: 10.1.0.9/24, port_security: false}"
SPY = f"{{kind: namespace, tenant: shop, interfaces: {{eth0: {SPY_INTERFACE}}}}}"
TEXT = TOPOLOGY.replace("links:\n", f'  spy: {SPY}\nlinks:\n  - {{ends: ["spy:eth0", br-web]}}\n')
TEXT = TEXT.replace("10.1.0.12/24,", "10.1.0.12/24, audit: true,")
PACKET = f"tcp,nw_src={CLIENT_ADDRESS},tcp_src={40000 + port_offset(CLIENT_ADDRESS, 0, BUCKETS)}"
TRACE = ("trace", "wan-out", ADDRESS, "--tcp", "80", "--packet", PACKET)
"""The source port selects the first bucket, which belongs to web1."""


@pytest.fixture(scope="module")
def running_servers(shared: Stack, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Servers]:
    with balanced(shared, tmp_path_factory.mktemp("checks") / "balanced.yaml", TEXT) as servers:
        yield servers


@pytest.fixture
def servers(shared: Stack, running_servers: Servers) -> Servers:
    repair_all(shared, running_servers)
    return running_servers


def wait_until_reported(stack: Stack, names: set[str] | frozenset[str]) -> None:
    until(
        lambda: {row["target"] for row in stack.get("/nat") if row["state"] == "failed"} == names,
        f"the failed targets are {names}",
    )


def wait_for_probes(server: WebServer, count: int) -> None:
    total = len(server.probe_sources) + count
    until(lambda: len(server.probe_sources) >= total, f"the server receives {count} probes")


@pytest.mark.ci
def test_failed_targets_get_no_connections_and_return(servers: Servers) -> None:
    check_failure_and_return(servers)


def test_clients_that_wait_for_a_silent_target_reach_another_target(shared: Stack, servers: Servers) -> None:
    searches = shared.log().count("that waited for a failed target")
    check_waiting_clients_are_freed(servers)
    assert shared.log().count("that waited for a failed target") > searches


@pytest.mark.alone
@pytest.mark.userspace_only  # The time scale of User Mode Linux lengthens the interval of the probes.
def test_failed_targets_are_unused_within_five_seconds(servers: Servers) -> None:
    wait_for_probes(servers["web1"], 1)  # The detection takes longest if a probe has just passed.
    servers["web1"].silence()
    assert_targets_within_five_seconds(CLIENT, HTTP_CHECKED, {"web2", "web3"})
    servers["web2"].status = 500
    assert_targets_within_five_seconds(CLIENT, HTTP_CHECKED, {"web3"})
    servers["web3"].close()
    assert_targets_within_five_seconds(CLIENT, TCP_CHECKED, {"web2"})


@pytest.mark.soak_on_kernel
def test_all_commands_report_a_failed_target(shared: Stack, servers: Servers) -> None:
    assert shared.json(*TRACE)["to"] == "web1:eth0"
    assert not shared.json("verify", "balanced")["blocked"]
    servers["web1"].status = 500
    wait_until_reported(shared, {"web1"})
    assert replying_targets(CLIENT, HTTP_CHECKED) == {"web2", "web3"}
    assert replying_targets(CLIENT, TCP_CHECKED) == TARGETS

    (problem,) = shared.json("status", code=1)["problems"]
    assert problem["reason"].startswith("target web1 of port forward 198.51.100.10:80 fails its health check")
    assert problem["reason"].endswith("HTTP status 500; the target gets no new connections")
    assert problem["reason"] in " ".join(shared.cli("nat", "list").split())
    trace = shared.json(*TRACE)
    assert (trace["delivered"], trace["to"]) == (True, "web3:eth0")
    assert any("the health check fails for 10.1.0.11" in stage["text"] for stage in trace["forth"]["stages"])
    assert shared.json("trace", "spy", ADDRESS, "--tcp", "80")["to"] in ("web2:eth0", "web3:eth0")
    verified = shared.json("verify", "balanced", code=1)
    assert [blocked["pairs"] for blocked in verified["blocked"]] == [[["outside", "web1:eth0"]]]
    assert not verified["differences"]
    assert "10.1.0.11:80 of router edge fails" in shared.cli("events", "--kind", "target.failed")


def test_all_targets_are_used_if_all_have_failed(shared: Stack, servers: Servers) -> None:
    for server in servers.values():
        server.status = 503
    wait_until_reported(shared, TARGETS)
    assert replying_targets(CLIENT, HTTP_CHECKED) == TARGETS
    problems = shared.json("status", code=1)["problems"]
    assert [problem["reason"].endswith("still uses all targets") for problem in problems] == [True] * 3
    assert "HTTP status 503" in shared.json(*TRACE, code=2)["sentence"]
    servers["web2"].repair()
    wait_for_targets(CLIENT, HTTP_CHECKED, {"web2"})


@pytest.mark.soak_on_kernel
def test_a_failed_target_stays_unused_while_the_daemon_restarts(shared: Stack, servers: Servers) -> None:
    servers["web1"].is_endless = True
    wait_until_reported(shared, {"web1"})
    until((shared.state_dir / "failed-targets.json").exists, "the failure is saved")
    shared.kill_daemon()
    assert replying_targets(CLIENT, HTTP_CHECKED) == {"web2", "web3"}
    total = len(servers["web1"].probe_sources) + 2
    shared.cli("up")

    def has_probed_again() -> bool:
        assert replying_targets(CLIENT, HTTP_CHECKED) == {"web2", "web3"}
        return len(servers["web1"].probe_sources) >= total

    until(has_probed_again, "the new daemon has probed the target")
    servers["web1"].repair()
    wait_for_targets(CLIENT, HTTP_CHECKED, TARGETS)
    until(lambda: not (shared.state_dir / "failed-targets.json").exists(), "the saved failure is deleted")


def test_an_endpoint_cannot_bypass_an_acl_with_a_copy_of_a_probe(servers: Servers) -> None:
    with packet_socket("web1", "eth0") as received:
        frames = iter(lambda: received.recv(2000), b"")
        probes = (frame for frame in frames if frame[26:30] == socket.inet_aton("10.1.0.1"))
        marked = next(probe for probe in probes if b"GET /healthz" in probe).replace(b"healthz", b"forgery")
        for name in ("spy", "web3"):
            with packet_socket(name, "eth0") as sender:
                sender.send(marked)
        requests = (probe for probe in probes if b"GET /" in probe)
        assert all(b"GET /healthz" in next(requests) for _ in range(2))


def test_the_probe_namespace_is_connected_only_to_the_checked_ports(servers: Servers) -> None:
    (namespace,) = NAMESPACES.glob("check*")
    assert not run("ip", "netns", "exec", namespace.name, "ss", "-Hltu")
    with listen(NAMESPACES / "web3", "", 22), pytest.raises(TimeoutError):
        connect(namespace, "10.1.0.13", 22, timeout=0.5)
    with listen(namespace, "", 32800), open_socket(NAMESPACES / "web3") as connection:
        connection.settimeout(0.5)
        with pytest.raises(TimeoutError):
            connection.connect(("10.1.0.1", 32800))


def test_audit_mode_does_not_record_the_probes(shared: Stack, servers: Servers) -> None:
    def recorded_peers() -> set[str]:
        return {entry["peer"] for entry in shared.get("/acl-audits/web2")["entries"]}

    wait_for_probes(servers["web2"], 1)
    connect(NAMESPACES / "spy", "10.1.0.12", 80).close()
    until(lambda: "10.1.0.9" in recorded_peers(), "the record has the connection that the ACL would deny")
    assert "10.1.0.1" not in recorded_peers()
