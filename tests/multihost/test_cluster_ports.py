"""Close ports with a real firewall, and check which host `cluster status` and `doctor` blame."""

import json
from collections.abc import Iterator
from contextlib import contextmanager

import pytest
import yaml

from tests.support.lab.labs import Lab
from tests.support.paths import TOPOLOGIES
from tests.support.waiting import until

pytestmark = pytest.mark.timeout(600)

READY = dict.fromkeys(("hv1", "hv2", "hv3", "hv4"), "ready")


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    """Start the members hv1 to hv3 and the ordinary host hv4."""
    document = yaml.safe_load((TOPOLOGIES / "three-hosts.yaml").read_text())
    document["hosts"]["hv4"] = {"address": "192.0.2.4/24"}
    lab = Lab(tmp_path_factory.mktemp("ports") / "site.yaml")
    lab.file.write_text(yaml.safe_dump(document))
    with lab.running():
        yield lab


@contextmanager
def firewall(lab: Lab, host: str, chain: str, *ports: int) -> Iterator[None]:
    """Refuse new connections to some ports. As with firewalld, the loopback device stays open."""
    device = "-i" if chain == "INPUT" else "-o"
    for port in ports:
        rule = device, "mgmt0", "-p", "tcp", "--syn", "--dport", str(port), "-j", "DROP"
        lab.run(host, "iptables", "-A", chain, *rule)
    try:
        yield
    finally:
        lab.run(host, "iptables", "-F", chain)
    lab.run("hv1", "vswitchctl", "cluster", "status", "--wait")


def states(lab: Lab, host: str) -> dict[str, str]:
    done = lab.on(host, "vswitchctl", "cluster", "status", "--json")
    found = {host["name"]: host["state"] for host in json.loads(done.stdout)["hosts"]}
    assert done.returncode or found == READY
    return found


def await_states(lab: Lab, host: str, **expected: str) -> None:
    seen = []
    try:
        until(lambda: seen.append(states(lab, host)) or seen[-1] == READY | expected, f"{expected} on {host}")
    except AssertionError as error:
        error.add_note(str(seen[-1:]))
        raise


def test_the_closed_ports_of_a_member_are_named_on_every_host(site: Lab) -> None:
    with firewall(site, "hv2", "INPUT", 6641, 6643, 6645):
        for host in ("hv1", "hv2", "hv4"):
            await_states(site, host, hv2="unreachable on ports 6641, 6643 and 6645")
        assert "firewall" in site.output("hv1", "vswitchctl", "cluster", "status")


def test_doctor_does_not_blame_another_member_for_a_closed_port(site: Lab) -> None:
    """A member that joins behind a firewall hears nothing from the other follower."""
    leader = json.loads(site.run("hv1", "vswitchctl", "db", "status", "--json"))["leader"]
    host, other = (view for view in site.view().hosts[:3] if f":{view.management}:" not in leader)
    with firewall(site, host.name, "INPUT", 6643):
        seeds = leader, other.management
        site.run(host.name, "vswitchctl", "db", "join", "--replace", "--yes", host.management, *seeds)
        report = " ".join(site.output(host.name, "vswitchctl", "doctor").split())
        assert f"the firewall of this host accepts connections to ssl:{host.management}:6643" in report
        assert "db leave" not in report
        await_states(site, host.name, **{host.name: "unreachable on port 6643"})


def test_a_host_that_cannot_reach_the_members_is_blamed_itself(site: Lab) -> None:
    with firewall(site, "hv4", "OUTPUT", 6645):
        await_states(site, "hv1", hv4="cannot reach hv1 on port 6645, hv2 on port 6645, hv3 on port 6645")
    with firewall(site, "hv4", "OUTPUT", 6641):
        assert "hv1 on port 6641" in site.output("hv4", "vswitchctl", "cluster", "status")


def test_a_host_with_open_ports_and_no_database_is_not_ready(site: Lab) -> None:
    """The firewall lets the TCP handshake pass, and drops the larger packets of TLS."""
    rule = "-p", "tcp", "--dport", "6641", "-m", "length", "--length", "100:", "-j", "DROP"
    with firewall(site, "hv4", "OUTPUT"):
        site.run("hv4", "iptables", "-A", "OUTPUT", *rule)
        await_states(site, "hv1", hv4="disconnected from the database")
