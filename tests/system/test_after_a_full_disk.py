"""The daemon says what is wrong with its disk, and recovers by itself once a full disk has room again."""

import json
import os
import re
from functools import partial
from unittest import mock

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack, as_before, destroy_all
from tests.support.full_disk import breakable_disk, full, leave_room, make_failing, make_read_only, small_disk
from tests.support.traffic.pings import pings, until_pinged
from tests.support.waiting import until
from vswitchctl.diagnostics.health.state_disk import find_disk_faults
from vswitchctl.drivers.boot_records import NicRecords
from vswitchctl.model.document.placement import RemoteSwitch
from vswitchctl.model.state.resources import Owner
from vswitchctl.reconcile.remote.switch_list_file import KnownSwitches
from vswitchctl.settings import Settings

TOPOLOGY = """
name: disk
networks: {web: {subnets: 10.1.0.0/24}}
nodes:
  br0: {kind: bridge}
  one: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.1/24}}}
  two: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.2/24}}}
"""

MORE_NODES = "".join(
    TOPOLOGY.splitlines(keepends=True)[-1].replace("two:", f"n{last}:").replace(".2/", f".{last}/")
    for last in range(3, 10)
)
"""These nodes need more than a page in either database, so they do not fit into the last page of its file."""


@pytest.fixture
def host(short_tmp):
    """A daemon with an applied topology, whose state directory and switch directory are small disks."""
    host = Stack(short_tmp)
    with as_before(), small_disk(host.state_dir, "80m"), small_disk(host.state_dir / "ovs", "8m"):
        try:
            host.cli("up")
            assert apply(host, TOPOLOGY).returncode == 0
            yield host
            destroy_all(host)
        finally:
            host.cli("down")


def apply(host, text):
    file = host.run_dir.with_name("disk.yaml")
    file.write_text(text)
    return host.call("apply", str(file), "--yes")


def pad(database, padding):
    change = {"op": "update", "table": "Open_vSwitch", "where": [], "row": {"system_type": padding}}
    run("ovsdb-tool", "transact", str(database), json.dumps(["Open_vSwitch", change]))


def test_ports_work_again_after_the_switch_could_not_store_their_numbers(host):
    host.cli("down")
    for namespace in ("one", "two"):
        run("ip", "netns", "delete", namespace)
    # After this reboot, the switch stores that the devices are missing, and the daemon then creates them.
    disk = host.state_dir / "ovs"
    leave_room(disk / "conf.db", 450, partial(pad, disk / "conf.db"))
    with full(disk):
        host.cli("up")
        until(lambda: host.ofctl("show", "br0").count("addr:") == 3, "the switch has opened both ports")
        assert "No such device" in host.vsctl("--columns=error", "list", "Interface")
        assert not pings("one", "10.1.0.2")
    until_pinged("one", "10.1.0.2", "the ports work once the disk has room")
    until(lambda: host.call("status").returncode == 0, "all is well")


def test_apply_says_that_the_disk_of_the_intent_database_is_full(host):
    with full(host.state_dir):
        result = apply(host, TOPOLOGY + MORE_NODES)
        assert result.returncode != 0
        assert f"the disk that holds {host.state_dir}/intent.db is full" in " ".join(result.stderr.split())
        assert pings("one", "10.1.0.2")
    assert apply(host, TOPOLOGY + MORE_NODES).returncode == 0
    host.cli("down")
    host.cli("up")
    until_pinged("one", "10.1.0.9", "the database has kept the change")


def test_a_change_that_the_switch_could_not_store_is_applied_later(host):
    with full(host.state_dir / "ovs"):
        result = apply(host, TOPOLOGY + MORE_NODES)
        assert result.returncode != 0
        output = " ".join((result.stdout + result.stderr).split())
        assert f"the disk that holds {host.state_dir}/ovs/conf.db is full" in output
    until_pinged("one", "10.1.0.9", "the daemon has added the ports")


def test_files_get_their_latest_content_once_the_disk_has_room(tmp_path, caplog):
    switches = {
        "tor": (
            RemoteSwitch("hv1", "ssl:192.0.2.1:6640", "", {}),
            {"a": frozenset({Owner("a", "nodes/br0")})},
        )
    }
    with small_disk(tmp_path / "disk", "64k") as disk:
        nics, known = NicRecords(disk / "used-nics"), KnownSwitches(disk / "switches.json")
        with full(disk):
            nics.write({"eth0": "first"})
            nics.write({"eth1": "second"})
            known.write(switches)
            assert not nics.read() and not known.read()
        until(lambda: nics.read() and known.read(), "both files are written")
        assert (nics.read(), known.read()) == ({"eth1": "second"}, switches)
    assert sum("No space left" in message for message in caplog.messages) == 2


def refusal(host, *arguments):
    result = host.call(*arguments)
    assert result.returncode == 1, result.stdout + result.stderr
    return " ".join((result.stdout + result.stderr).split())


def test_commands_name_the_disk_that_lacks_space_or_inodes(host, tmp_path):
    backup = str(tmp_path / "backup.db")
    host.cli("db", "backup", backup)
    host.cli("pki", "init")
    host.cli("pki", "issue", "--here")

    def check(problem):
        for command in (("db", "restore", backup, "--yes"), ("pki", "rotate"), ("doctor",), ("status",)):
            said = refusal(host, *command)
            assert re.search(rf"the disk that holds {host.state_dir}\S* {problem}", said), said
            assert backup not in said and "as root" not in said

    with full(host.state_dir):
        check("is full")
        host.cli("restart")
    status = os.statvfs(host.state_dir)
    run("mount", "-o", f"remount,nr_inodes={status.f_files - status.f_ffree}", str(host.state_dir))
    check("has no free inodes")
    run("mount", "-o", "remount,nr_inodes=10000", str(host.state_dir))
    until(lambda: host.call("status").returncode == 0, "all is well")


@pytest.mark.parametrize(
    ("damage", "problem"), [(make_read_only, "is read-only"), (make_failing, "has I/O errors")]
)
def test_a_broken_disk_is_named_and_costs_no_daemon(short_tmp, damage, problem):
    host = Stack(short_tmp)
    with as_before(), breakable_disk(host.state_dir):
        try:
            host.cli("up")
            daemon = host.daemon_pid()
            file = short_tmp / "disk.yaml"
            file.write_text(TOPOLOGY)
            damage(host.state_dir)
            for command in (("status",), ("doctor",), ("restart",), ("apply", str(file), "--yes")):
                said = refusal(host, *command)
                assert re.search(rf"the disk that holds {host.state_dir}\S* {problem}", said), said
                assert "space" not in said.replace("namespace", "")
            assert host.daemon_pid() == daemon and host.get("/topologies") == []
        finally:
            host.call("down")


def test_the_check_of_a_sound_disk_writes_nothing(tmp_path):
    with small_disk(tmp_path / "disk", "8m") as disk:
        (disk / "events").touch()
        with mock.patch("os.fsync", side_effect=AssertionError):
            assert not list(find_disk_faults(Settings(state_dir=disk)))
        run("mount", "-o", "remount,ro", str(disk))
        (fault,) = find_disk_faults(Settings(state_dir=disk))
        assert "is read-only" in fault.reason
