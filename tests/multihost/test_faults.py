"""What fails, fails alone: endpoints that have nothing to do with it lose no packet, and all converge."""

import json
from pathlib import Path

from tests.support.lab.faults import changed, no_packet_lost
from tests.support.lab.labs import Lab
from tests.support.waiting import until


def leader(lab: Lab) -> str:
    """The host whose database leads the others."""
    members = {
        host: json.loads(lab.run(host, "vswitchctl", "db", "status", "--json"))["role"]
        for host in lab.status()["hosts"]
    }
    return next(host for host, role in members.items() if role == "leader")


def test_database_host_and_daemon_fail_and_nobody_else_notices(healed: Lab, tmp_path: Path) -> None:
    lab, file = healed, tmp_path / "changed.yaml"
    try:
        with no_packet_lost(lab, "hv1", "red-1", "10.30.1.13"):
            # The leader goes while hosts follow a change, of which nothing is lost.
            applying = lab.process(
                "hv2", "vswitchctl", "apply", str(changed(lab, file, "10.30.1.22/24")), "--yes"
            )
            lab.ok("fail", "db", leader(lab))
            with applying:
                told, _ = applying.communicate(timeout=120)
            assert applying.returncode == 0, told
            # A host is cut off. The others go on with the next change, which it follows once it is back.
            lab.ok("fail", "link", "hv2")
            lab.ok("fail", "mgmt", "hv2")
            lab.run(
                "hv1", "vswitchctl", "apply", str(changed(lab, file, "10.30.1.32/24")), "--yes", "--no-wait"
            )
            until(lambda: lab.in_sync("hv1") and lab.in_sync("hv3"), "those that are left follow")
            lab.ok("heal")
            until(
                lambda: "10.30.1.32" in lab.run("hv2", "ip", "-n", "red-2", "address"), "the host caught up"
            )
            # A daemon is killed, and starts again.
            lab.ok("fail", "daemon", "hv1")
            lab.ok("heal")
            lab.run("hv3", "vswitchctl", "apply", str(lab.file), "--yes")
    finally:  # the next test has what it expects, whatever failed here
        lab.ok("heal")
        lab.run("hv3", "vswitchctl", "apply", str(lab.file), "--yes")
    lab.run("hv1", "ip", "netns", "exec", "red-1", "ping", "-c1", "-W30", "10.30.1.12")
    for host in lab.status()["hosts"]:
        until(lambda host=host: lab.in_sync(host), f"{host} is in sync")  # type: ignore[misc]


def test_open_vswitch_dies_and_tunnels_come_back_by_themselves(healed: Lab) -> None:
    def tunnels() -> list[str]:
        command = ("ovs-vsctl", "--db=unix:/run/vswitchctl/ovs/db.sock", "--format=csv", "--no-headings")
        columns = "--columns=name,type,options,ofport"
        return sorted(healed.run("hv1", *command, columns, "find", "interface", "type!=patch").splitlines())

    ping = ("ip", "netns", "exec", "red-1", "ping", "-c1", "-W1", "10.30.1.12")
    until(lambda: healed.succeeds("hv1", *ping), "packets cross the tunnel")
    before, pid = tunnels(), healed.status()["hosts"]["hv1"]["ovs"]
    assert any("remote_ip" in line for line in before)
    healed.ok("fail", "ovs", "hv1")
    until(lambda: healed.status()["hosts"]["hv1"]["ovs"] not in (None, pid), "it is started again")
    until(lambda: healed.succeeds("hv1", *ping), "packets cross the tunnel again")
    until(lambda: tunnels() == before, "with the same numbers and options")
    until(lambda: healed.in_sync("hv1") and healed.status()["faults"] == [], "nothing is left to heal")
