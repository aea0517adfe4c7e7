"""Write and read a sample of each small state file, through the code that owns it.

To record the files of a release, run this file with that release's Python, and give it a directory.
"""

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from ipaddress import ip_address
from pathlib import Path
from types import SimpleNamespace
from typing import Any, NamedTuple
from unittest.mock import Mock, patch

from vswitchctl.changes.rollback_deadlines import RollbackDeadlines
from vswitchctl.cluster.backups import record as backups
from vswitchctl.cluster.database.known_members import KnownMembers
from vswitchctl.daemon.host_name import NameKeeper
from vswitchctl.diagnostics.telemetry.sums import Ledger, Sums, Total
from vswitchctl.drivers.libvirt.static_hosts import Changes, StaticHost, record_file
from vswitchctl.drivers.libvirt.static_hosts import Record as HostRecord
from vswitchctl.drivers.netlink import link_state
from vswitchctl.drivers.openflow.deleted_flows import DeletedFlowCounts
from vswitchctl.drivers.processes import program_files, restart_log
from vswitchctl.drivers.processes.rejoin import Membership, Rejoin
from vswitchctl.features.acl.audit.records import Reading, Record, RecordFiles
from vswitchctl.features.lan.saved_findings import FindingFile
from vswitchctl.features.libvirt_networks.device_mtus import DeviceMtus, _Original
from vswitchctl.features.nat.health_checks.results import load_failures, save_failures
from vswitchctl.features.routing import moved_addresses
from vswitchctl.features.routing.saved_holders import SavedHolders
from vswitchctl.features.tunnels.encryption.keys import KeyFiles
from vswitchctl.model.document.placement import RemoteSwitch
from vswitchctl.model.state.counters import BridgeCounts
from vswitchctl.model.state.holders import Holder
from vswitchctl.model.state.intent import Unconfirmed
from vswitchctl.model.state.owner import Owner
from vswitchctl.model.state.target_probes import ProbeKey
from vswitchctl.model.state.uplink_findings import MissedUplink, UplinkFinding
from vswitchctl.reconcile.holder_file import HolderFile
from vswitchctl.reconcile.remote.switch_list_file import KnownSwitches
from vswitchctl.settings import read_saved_name

OWNER = Owner("shop", "routers/edge")
HINTS = {"hv2": ip_address("192.0.2.2"), "hv3": ip_address("2001:db8::3")}
MEMBERSHIP = Membership("5f2c7d1e-8a34-4b6f-9c01-2d3e4f5a6b7c", "ssl:192.0.2.1:6643", ("ssl:192.0.2.2:6643",))
HOLDERS = [
    (7, Holder(OWNER, "red", subnets=(("10.1.0.0/24", "red/web"),))),
    (["br", "port", 3], Holder(OWNER)),
]
SWITCH = RemoteSwitch("hv1", "ssl:192.0.2.9:6640", "", {"tor": "ssl:192.0.2.9:6653"})
SWITCHES = {SWITCH.ovsdb: (SWITCH, {"shop": frozenset({Owner("shop", "nodes/tor")})})}
FAILURES = {ProbeKey("shop", "edge", "br", 167837707, 80, "tcp"): "the connection was refused"}
PEER_KEYS = {"hv2": "A" * 43 + "="}
MTUS = {"vnet0": _Original(12, 1500)}
AUDIT = Record(topology="shop", interface="db:eth0", counts={"0a": 2}, readings={"br": Reading(time=1.5)})
FINDINGS = {"shop": {"up1": UplinkFinding(frozenset({"web"}), frozenset({MissedUplink("up1", "up2", "*")}))}}
FLOW = SimpleNamespace(value=b"\xff" * 32, packets=3, octets=2**40)
VM_ADDRESS = moved_addresses.Address("web", 6, int(ip_address("fd00:1::21")))
VM = moved_addresses.Holder(0x525400AA0001, "br", "db:eth0", router=False, is_vm=True)
LEDGER = Ledger(
    {"bytes": {"shop red": Total(("shop", "red"), "id", "100", 7.0)}},
    {"vnet0": (1, 2)},
    {"br": BridgeCounts(rules={2**63: (3, 2**40)})},
)
WIKI = StaticHost("", "wiki", "10.1.0.5", "<host name='wiki' ip='10.1.0.5'/>")
STATIC_HOSTS = {"default": HostRecord(saved=Changes(displaced=[WIKI]))}
PASS = SimpleNamespace(stale=False, outcomes={"shop": None})


class Sample(NamedTuple):
    """`read` must return `content` after `write`. Both functions get the directory."""

    write: Callable[[Path], object]
    read: Callable[[Path], object]
    content: object


def settings_for(directory: Path) -> Any:
    return SimpleNamespace(host="hv1", run_dir=directory, state_dir=directory)


SAMPLES = {
    "backup": Sample(
        lambda path: backups.record_failure(settings_for(path), "the disk is full"),
        lambda path: getattr(backups.backup_fact(settings_for(path)), "error", ""),
        "the disk is full",
    ),
    "deadlines": Sample(
        lambda path: RollbackDeadlines("hv1", path).follow(
            [Unconfirmed("shop", 2, 1, datetime.now(UTC), "hv1")]
        ),
        lambda path: [deadline.topology for deadline in RollbackDeadlines("hv1", path)._deadlines],
        ["shop"],
    ),
    "members": Sample(
        lambda path: KnownMembers(path).save_hints(HINTS), lambda path: KnownMembers(path).hints(), HINTS
    ),
    "raft-members": Sample(
        lambda path: Rejoin(path / "intent.db").membership.store(MEMBERSHIP),
        lambda path: Rejoin(path / "intent.db").membership.read(),
        MEMBERSHIP,
    ),
    "host-name": Sample(
        lambda path: NameKeeper(settings_for(path)).passed(PASS, PASS, None),
        lambda path: dict(read_saved_name(path) or {}),
        {"name": "hv1", "is_kept": True},
    ),
    "uplinks": Sample(
        lambda path: link_state.UplinkDevices(path / "uplinks.json").take(["lo"]),
        lambda path: link_state.UplinkDevices(path / "uplinks.json")._brought_up,
        {"lo": 1},
    ),
    "deleted-flows": Sample(
        lambda path: DeletedFlowCounts(path / "former-counts.json").add("br", [FLOW]),
        lambda path: DeletedFlowCounts(path / "former-counts.json").of("br"),
        {2**64 - 1: (3, 2**40)},
    ),
    "usage": Sample(
        lambda path: Sums(Mock(), Mock(), path)._file.save(LEDGER),
        lambda path: Sums(Mock(), Mock(), path)._ledger.totals,
        LEDGER.totals,
    ),
    "program": Sample(
        lambda path: program_files.ProgramRecord(path / "intent.pid").write("server"),
        lambda path: program_files.ProgramRecord(path / "intent.pid").find_replaced_file("server"),
        "/usr/sbin/server",
    ),
    "restarts": Sample(
        lambda path: restart_log.RestartLog(path).add("intent", "intent.log", "no socket"),
        lambda path: restart_log.RestartLog(path).read(),
        ((1, 100.5, "intent", "intent.log", "no socket"),),
    ),
    "audit": Sample(
        lambda path: RecordFiles(path).store(1, AUDIT),
        lambda path: [*RecordFiles(path).load().values()],
        [AUDIT],
    ),
    "mtus": Sample(
        lambda path: DeviceMtus(path)._replace_originals(MTUS), lambda path: DeviceMtus(path)._originals, MTUS
    ),
    "static-hosts": Sample(
        lambda path: record_file(path / "hosts.json").store(STATIC_HOSTS),
        lambda path: record_file(path / "hosts.json").read(),
        STATIC_HOSTS,
    ),
    "targets": Sample(lambda path: save_failures(path, FAILURES), load_failures, FAILURES),
    "peers": Sample(
        lambda path: KeyFiles(path).save_peer_keys(PEER_KEYS),
        lambda path: KeyFiles(path).load_peer_keys(),
        PEER_KEYS,
    ),
    "holders": Sample(
        lambda path: HolderFile(path, "zones").write(HOLDERS),
        lambda path: HolderFile(path, "zones").read(),
        HOLDERS,
    ),
    "switches": Sample(
        lambda path: KnownSwitches(path / "switches.json").write(SWITCHES),
        lambda path: KnownSwitches(path / "switches.json").read(),
        SWITCHES,
    ),
    "findings": Sample(
        lambda path: FindingFile(path).save(FINDINGS),
        lambda path: [*FindingFile(path).restore().values()],
        [FINDINGS],
    ),
    "addresses": Sample(
        lambda path: SavedHolders(path).save({"shop": {VM_ADDRESS: VM}}),
        lambda path: {address: holder.mac for address, holder in SavedHolders(path).take("shop").items()},
        {VM_ADDRESS: VM.mac},
    ),
}


@contextmanager
def fixed_machine() -> Iterator[None]:
    """Make the files independent of the time and of this machine, and leave its devices alone."""
    clock = SimpleNamespace(time=lambda: 100.5, monotonic=lambda: 100.5)
    with (
        patch.multiple(backups, time=clock, BOOT_ID_FILE=Mock(read_text=lambda: "boot\n"), MASK_FILE=Path()),
        patch.object(restart_log, "time", clock),
        patch.object(program_files, "program_stamps", return_value={"/usr/sbin/server": "1 2 3"}),
        patch.object(link_state, "_set_links", return_value={}),
    ):
        yield


if __name__ == "__main__":
    with fixed_machine():
        for name, sample in SAMPLES.items():
            folder = Path(sys.argv[1], name)
            folder.mkdir(parents=True)
            sample.write(folder)
