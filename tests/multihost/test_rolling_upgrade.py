"""An upgrade goes from host to host, from an older release to this version, while traffic passes."""

import json
import re
import shutil
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from itertools import count
from pathlib import Path
from tempfile import mkdtemp

import pytest

from tests.support.installed.sockets import accept, assert_echoes, connect, listen
from tests.support.lab.exit_host import namespace
from tests.support.lab.labs import Lab
from tests.support.lab.nat_site import THREE_HOSTS, NatSite
from tests.support.lab.releases import installed
from tests.support.lab.site import Site
from tests.support.migration.guests import INTENT, GuestLab
from tests.support.promises.releases import COMPAT
from tests.support.releases import FIRST_RELEASE, PREVIOUS_RELEASE
from tests.support.scenarios.changing_resolver import RESOLVER, ChangingResolver, look_up, query
from tests.support.traffic.qdisc_drops import QdiscDrops
from tests.support.waiting import until
from vswitchctl.features.lan.uplink_timers import HANDOVER_TIME
from vswitchctl.lab.lab import LABS
from vswitchctl.model.state.migrated_vms import CLUSTER
from vswitchctl.vms.recovery.finished_migrations import SEAL_INTERVAL

PKI = "/var/lib/vswitchctl/pki"
HOSTS = ("hv1", "hv2", "hv3")
PINGS = {"hv1": ("red-1", "10.30.1.13"), "hv2": ("red-2", "10.30.1.11"), "hv3": ("red-3", "10.30.1.12")}

PING = "busybox ping -i 0.01"
"""The ping of BusyBox sends on a timer, so its packets are evenly spaced.

At this interval, the ping of iputils waits in a busy loop that yields the CPU. An overdue packet then leaves
just when the daemon sleeps in the kernel to attach a qdisc, and Linux drops it.
"""


class Pings:
    """A running ping on each host, given as (namespace, address), that must not lose a packet."""

    def __init__(self, lab: Lab, directory: Path, pings: dict[str, tuple[str, str]]) -> None:
        self._lab, self._directory = lab, directory
        self._drops = [QdiscDrops(partial(lab.run, host)) for host in pings]
        self._namespaces = {host: name for host, (name, _) in pings.items()}
        self._earlier_missing = {host: self._count_missing(host) for host in pings}
        self._processes = {
            host: lab.process(
                host, "sh", "-c", f"exec ip netns exec {name} {PING} {address} >{directory / host}"
            )
            for host, (name, address) in pings.items()
        }

    def _answered(self, host: str) -> set[int]:
        """Return the sequence numbers of the echo replies that the host's ping has received."""
        return set(map(int, re.findall(r"bytes from \S+ seq=(\d+) ", (self._directory / host).read_text())))

    def _count_missing(self, host: str) -> int:
        """Return how many more echo requests have left the host's namespace than replies have reached it."""
        command = ("ip", "netns", "exec", self._namespaces[host], "nstat", "-asz", "--json", "Icmp*Echo*")
        counters = json.loads(self._lab.run(host, *command))["kernel"]
        return counters["IcmpOutEchos"] - counters["IcmpInEchoReps"]

    def _has_every_reply(self, host: str) -> bool:
        """Check that at most the socket of ping has dropped replies, of which it holds about 20."""
        return self._count_missing(host) == self._earlier_missing[host] + (0 not in self._answered(host))

    def assert_none_was_lost(self) -> None:
        """Look for a gap in the sequence numbers, as the summary of ping counts pending requests as lost."""
        last = {host: max(self._answered(host)) + 100 for host in self._processes}
        until(
            lambda: all(max(self._answered(host)) > last[host] + 100 for host in last), "the pings continue"
        )
        for host, ping in self._processes.items():
            self._lab.run(host, "pkill", "-INT", "-x", "busybox")
            ping.communicate(timeout=30)
            assert last[host] > 600
        lost = []
        for host, end in last.items():
            gaps = set(range(1, end)) - self._answered(host)
            if gaps and not self._has_every_reply(host):
                lost += [(host, number) for number in gaps]
        excused = sum(host_drops.count() for host_drops in self._drops)
        assert len(lost) <= excused, f"only the attachment of a qdisc may lose a ping: {lost}"


def convert_the_cluster(lab: Lab) -> None:
    """Check that the CA keys reach the other members only when the operator runs `cluster init`."""

    def ca_keys(host: str) -> str:
        return lab.on(host, "cat", f"{PKI}/ca.key", f"{PKI}/database/ca.key").stdout

    assert ca_keys("hv2") == ca_keys("hv3") == ""
    assert "ca.key is missing" in lab.output("hv2", "vswitchctl", "cluster", "init")
    for key in ("ca.key", "database/ca.key"):  # A lab of the first release keeps the keys outside its hosts.
        shutil.copy(LABS / lab.name / "pki" / key, lab.machine("hv1").path(f"{PKI}/{key}"))
    keys = ca_keys("hv1")
    lab.run("hv1", "vswitchctl", "cluster", "init")
    lab.run("hv1", "vswitchctl", "cluster", "status", "--wait")
    assert keys.count("BEGIN PRIVATE KEY") == 2
    assert [ca_keys(host) for host in HOSTS] == [keys] * 3


@pytest.fixture(scope="module")
def previous_release(tmp_path_factory: pytest.TempPathFactory) -> str:
    return str(installed(tmp_path_factory.mktemp("previous"), PREVIOUS_RELEASE.commit))


def hosts_with_the_previous_release(lab: Lab) -> list[str]:
    return [host["name"] for host in lab.api("hv1", "/hosts") if host["version"] == PREVIOUS_RELEASE.version]


@pytest.mark.alone
@pytest.mark.parametrize("order", [HOSTS, HOSTS[::-1]], ids=["standby first", "active first"])
def test_an_upgrade_from_the_previous_release_loses_no_connection_through_nat(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, previous_release: str, order: tuple[str, ...]
) -> None:
    """hv3 performs the source NAT for the endpoints of hv1, and hv1 translates the floating IP itself."""
    monkeypatch.setenv("PYTHONPATH", previous_release)
    monkeypatch.setenv("PYTHONSAFEPATH", "1")
    with NatSite(tmp_path, THREE_HOSTS, HOSTS[::-1]).running() as lab:
        monkeypatch.undo()
        lab.connect_router()
        lab.wait_for_active("hv3")
        assert hosts_with_the_previous_release(lab) == list(HOSTS)
        with lab.old_download("guest"), lab.old_download("public"):
            for number, host in enumerate(order, 1):
                with lab.downloads("guest"), lab.downloads("public"):
                    lab.run(host, "vswitchctl", "restart")
                    until(lambda: all(map(lab.in_sync, HOSTS)), "all hosts are in sync")
                    time.sleep(HANDOVER_TIME)  # A gateway that moved would have done so by now.
                assert hosts_with_the_previous_release(lab) == sorted(order[number:])
                assert lab.active_hosts() == ["hv3"]


DIRECT_TUNNEL = """
name: direct
hosts: {hv1: {address: 192.0.2.1/24, underlay: eth1}, hv3: {address: 192.0.2.3/24, underlay: eth1}}
networks: {side: {subnets: 10.9.0.0/24}}
nodes:
  side1: {kind: bridge, host: hv1}
  side3: {kind: bridge, host: hv3}
  near: {kind: namespace, bridge: side1, interfaces: {eth0: {network: side, ip: 10.9.0.1/24}}}
  far: {kind: namespace, bridge: side3, interfaces: {eth0: {network: side, ip: 10.9.0.3/24}}}
links: [{ends: [side1, side3], kind: geneve}]
"""
NAMES = (
    ("hv1", "safe1", "10.1.0.2", "safe3.vault.internal"),
    ("hv3", "safe3", "10.1.0.2", "safe1.vault.internal"),
    ("hv2", "db2", "10.2.0.1", "db2.db.internal"),
)
"""For each client of `hazards.yaml`, its host, its DNS service and a local name."""


@contextmanager
def losing_no_name(lab: Lab) -> Iterator[None]:
    """Look up a local name and a new outside name from each client, again and again."""
    clients = [(namespace(lab, host, node), service, name) for host, node, service, name in NAMES]
    finished = threading.Event()

    def look_up_all(number: int) -> None:
        for client, service, name in clients:
            assert look_up(client, service, name)
            assert look_up(client, service, f"name{number}.example")

    def repeat() -> None:
        for number in count():
            is_last = finished.wait(0.3)
            look_up_all(number)
            if is_last:
                return

    for client, service, _ in clients:
        until(lambda: query(client, service, "first.example").answer, "the resolver is used")  # noqa: B023
    with ThreadPoolExecutor(1) as thread:
        looking = thread.submit(repeat)
        try:
            yield
        finally:
            finished.set()
        looking.result()


def hold_connections(lab: GuestLab, cleanup: ExitStack) -> Callable[[], None]:
    """Connect to both VMs and to some namespaces of `hazards.yaml`, and return a check of all connections."""
    client = Path(namespace(lab, "hv1", "client"))
    site = Site(lab)
    site.start()
    site.machine("twin", 100, "198.51.100.10/24")
    site.machine("pc", 104, "10.4.0.50/24", routes={"default": "10.4.0.1"})
    lab.define("hv2", "declared", "52:54:00:aa:00:01", "10.3.0.10/24")
    lab.define("hv3", "joined", "52:54:00:aa:00:02", "10.3.0.20/24", network="web")
    for host, name in (("hv2", "declared"), ("hv3", "joined")):
        lab.boot(host, name)
        with closing(lab.console(host, name)) as console:
            console.wait_for_shell()
            assert console.succeeds("(nc -ll -p 7 -e cat &); sleep 1")
    to_vms = [cleanup.enter_context(connect(client, address, 7)) for address in ("10.3.0.10", "10.3.0.20")]
    pairs = []
    for source, host, node, address in (
        (client, "hv2", "db2", "10.2.0.12"),
        (client, "hv3", "mail", "10.3.0.13"),
        (Path(namespace(lab, "hv1")), "hv3", "mail", "10.3.0.13"),
        (Path(namespace(lab, "hv1", "safe1")), "hv3", "safe3", "10.1.0.13"),
        (Path(namespace(lab, "hv1", "near")), "hv3", "far", "10.9.0.3"),
        (site.namespace("pc"), "hv3", "desk", "10.4.0.13"),
    ):
        with listen(Path(namespace(lab, host, node)), address, 7) as listener:
            near = cleanup.enter_context(connect(source, address, 7))
            pairs.append((near, cleanup.enter_context(accept(listener))))

    def assert_connected() -> None:
        for connection in to_vms:
            assert_echoes(connection, "still there")
        for near, far in pairs:
            for sender, receiver in ((far, near), (near, far)):
                sender.sendall(b"x")
                assert receiver.recv(1) == b"x"

    return assert_connected


@pytest.mark.alone
@pytest.mark.timeout(900)
def test_a_site_with_the_hazards_of_0_14_loses_no_connection_and_no_name(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, previous_release: str
) -> None:
    file = Path(shutil.copy(Path(__file__).with_name("hazards.yaml"), tmp_path))
    former = ("env", f"PYTHONPATH={previous_release}", "PYTHONSAFEPATH=1", "vswitchctl")
    (tmp_path / "resolv.conf").write_text(f"nameserver {RESOLVER}\n")

    def words(*arguments: str) -> str:
        return " ".join(lab.output("hv1", "vswitchctl", *arguments).split())

    def settle() -> None:
        until(lambda: all(map(lab.in_sync, HOSTS)), "all hosts are in sync")
        assert_connected()

    monkeypatch.setenv("PYTHONPATH", previous_release)
    monkeypatch.setenv("PYTHONSAFEPATH", "1")
    with GuestLab(file).running("--libvirt") as lab, ExitStack() as cleanup:
        cleanup.callback(lab.end_guests)
        monkeypatch.undo()
        assert hosts_with_the_previous_release(lab) == list(HOSTS)
        cleanup.enter_context(ChangingResolver().running(*(namespace(lab, host) for host in HOSTS)))
        for host in HOSTS:
            lab.run(host, "mount", "--bind", str(tmp_path / "resolv.conf"), "/etc/resolv.conf")
        lab.run("hv1", "ip", "route", "add", "10.3.0.0/16", "dev", "lo")
        direct = tmp_path / "direct.yaml"
        direct.write_text(DIRECT_TUNNEL)
        lab.run("hv3", *former, "apply", str(direct), "--yes")
        assert_connected = hold_connections(lab, cleanup)
        stored = words("validate", "--stored")
        assert "'hazards' keeps running, but has 4 errors" in stored, stored
        assert "'direct' is valid" in stored
        with losing_no_name(lab):
            for number, host in enumerate(HOSTS):
                lab.run(host, "vswitchctl", "restart")
                settle()
                # Both releases write while the cluster is mixed, and neither needs consent.
                rule = ("acl", "add", "hazards", "echo", "--from", "any", "--yes", "--tcp")
                lab.run("hv1", "vswitchctl", *rule, f"900{number}")
                settle()
                if host == "hv1":
                    direct.write_text(lab.run("hv1", "vswitchctl", "export", "direct"))
                    assert "encryption: none" in direct.read_text()
                    direct.write_text(direct.read_text().replace("geneve", "geneve, cost: 2"))
                    assert "Warning" not in lab.run("hv1", "vswitchctl", "apply", str(direct), "--yes")
                if host != "hv3":
                    lab.run("hv3", *former, "apply", str(file), "--yes", "--overwrite")
                    settle()
            assert hosts_with_the_previous_release(lab) == []

            status = words("status", "--verbose")
            assert "DNS queries leave these networks, which have no other way out: vault" in status
            warnings = words("warning", "list")
            refusal = words("apply", str(file), "--yes", "--overwrite")
            for hazard in ("deny only some traffic", "names no port group", "would still forward queries"):
                assert hazard in warnings and hazard in refusal and hazard in status
            assert "whether its tunnels are encrypted" in refusal
            assert "{kind: overlay, hosts: all, encryption: none}" in words("export", "hazards")
            settle()


PIDFD_FUNCTIONS = """
import ctypes, os, signal

def _call(*arguments):
    result = ctypes.CDLL(None, use_errno=True).syscall(*map(ctypes.c_long, arguments))
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result

vars(os).setdefault("pidfd_open", lambda pid, flags=0: _call(434, pid, flags))
vars(signal).setdefault("pidfd_send_signal", lambda descriptor, number: _call(424, descriptor, number, 0, 0))
"""
"""The first release needs these functions, which some builds of Python lack. See drivers/syscalls.py."""


@pytest.mark.alone
def test_a_host_that_is_too_old_is_named_and_loses_no_packet_and_nothing_stored(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    release = str(installed(tmp_path, FIRST_RELEASE.commit))
    with Path(release, "vswitchctl/__init__.py").open("a") as package:
        package.write(PIDFD_FUNCTIONS)
    file = tmp_path / "three-hosts.yaml"
    file.write_bytes((COMPAT / FIRST_RELEASE.version / "topologies/three-hosts.yaml").read_bytes())
    lab, former = Lab(file), ("env", f"PYTHONPATH={release}", "vswitchctl")

    def versions() -> list[str]:
        return [host["version"] for host in lab.api("hv1", "/hosts")]

    try:
        monkeypatch.setenv("PYTHONPATH", release)
        monkeypatch.setenv("PYTHONSAFEPATH", "1")  # else `-m` would find this checkout
        lab.up()
        monkeypatch.undo()
        lab.run("hv1", *former, "token", "create", "--name", "laptop", "--role", "viewer")
        file.write_text(file.read_text().replace("description: two", "description: still two"))
        lab.run("hv3", *former, "apply", str(file), "--yes")
        assert versions() == ["0.1.0"] * 3
        pings = Pings(lab, tmp_path, PINGS)
        for number, host in enumerate(HOSTS):
            lab.run(host, "vswitchctl", "restart")
            assert versions().count("0.1.0") == 2 - number
            for command in ("doctor", "status"):
                words = " ".join(lab.output("hv1", "vswitchctl", command).split())
                assert ("host hv3 runs release 0.1.0, which is too old" in words) == (host != "hv3"), words
            until(lambda: all(map(lab.in_sync, HOSTS)), "all hosts are in sync")
        assert json.loads(lab.run("hv3", "vswitchctl", "trace", "red-1", "red-3", "--json"))["delivered"]
        convert_the_cluster(lab)
        pings.assert_none_was_lost()
        history = lab.run("hv2", "vswitchctl", "history", "three-hosts")
        assert re.findall(r"^(\d+) ", history, re.MULTILINE) == ["1", "2"]
        assert "laptop" in lab.run("hv2", "vswitchctl", "token", "list")
    finally:
        lab.call("down")


@pytest.mark.alone
def test_vms_migrate_in_both_directions_halfway_through_an_upgrade(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, previous_release: str
) -> None:
    """hv4 is not a member. It runs the previous release while the upgraded members seal its migrations.

    No pings run during the migrations. The userspace datapath of Open vSwitch 3.1 drops a few tunnel packets
    whenever a TAP device comes or goes, even if the device is never connected to the switch.
    """
    lab = GuestLab(Path(shutil.copy(Path(__file__).with_name("upgrade.yaml"), tmp_path)))

    def migrate_both(source: str, target: str) -> None:
        for name, address in addresses.items():
            lab.migrate(name, source, target, "--persistent", "--undefinesource")
            until(partial(lab.at_peer, "ping", "-c1", "-W1", address), f"{name} answers on {target}")
            until(lambda name=name: not lab.ported(source, name), f"{name} has left {source}")

    def hosts_with_rows(table: str) -> set[str]:
        select = {"op": "select", "table": table, "where": [], "columns": ["host"]}
        if table == "Member":
            select["where"] = [["problem", "==", "lock"]]
        (reply,) = json.loads(
            lab.run("hv1", "ovsdb-client", "transact", f"unix:{INTENT}", json.dumps(["vswitchctl", select]))
        )
        return {row["host"] for row in reply["rows"]}

    @contextmanager
    def losing_no_ping() -> Iterator[None]:
        targets = {"hv1": "n1 10.1.0.4", "hv2": "n2 10.1.0.1", "hv3": "peer 10.1.0.2", "hv4": "n4 10.1.0.3"}
        directory = Path(mkdtemp(dir=tmp_path))
        pings = Pings(lab, directory, {host: tuple(text.split()) for host, text in targets.items()})
        time.sleep(5)
        yield
        pings.assert_none_was_lost()

    def upgrade(*hosts: str) -> None:
        with losing_no_ping():
            for host in hosts:
                lab.run(host, "vswitchctl", "restart")
                until(lambda: all(map(lab.in_sync, (*HOSTS, "hv4"))), "all hosts are in sync")

    try:
        monkeypatch.setenv("PYTHONPATH", previous_release)
        monkeypatch.setenv("PYTHONSAFEPATH", "1")
        lab.up("--libvirt")
        monkeypatch.undo()
        lab.define("hv1", "db", "52:54:00:aa:00:01", "10.1.0.10/24")
        lab.define("hv1", "joined", "52:54:00:aa:00:02", "10.1.0.20/24", network="web")
        addresses = {"db": "10.1.0.10", "joined": "10.1.0.20"}
        for name in addresses:
            lab.boot("hv1", name)
        upgrade("hv1", "hv2")
        assert hosts_with_the_previous_release(lab) == ["hv3", "hv4"]
        migrate_both("hv1", "hv4")
        with losing_no_ping():
            until(
                lambda: CLUSTER in hosts_with_rows("Move") and hosts_with_rows("Member") == {"hv4"},
                "the migrations are sealed",
                3 * SEAL_INTERVAL,
            )
        assert all(lab.at_peer("ping", "-c1", "-W3", address) for address in addresses.values())
        migrate_both("hv4", "hv1")
        upgrade("hv3", "hv4")
        assert hosts_with_the_previous_release(lab) == []
        migrate_both("hv1", "hv4")
    finally:
        lab.end_guests()
        lab.call("down")
