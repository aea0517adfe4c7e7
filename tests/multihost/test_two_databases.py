"""A majority that was taken for lost comes back: two databases, which hosts name, made one by the advice."""

import json
import re
from pathlib import Path
from typing import Any

from tests.support.lab.faults import changed, no_packet_lost
from tests.support.lab.labs import Lab
from tests.support.waiting import until


def hosts(lab: Lab, asked: str) -> dict[str, dict[str, Any]]:
    return {
        view["name"]: view for view in json.loads(lab.run(asked, "vswitchctl", "show", "hosts", "--json"))
    }


def addresses(lab: Lab) -> dict[str, str]:
    """Where each host's member of the database is."""
    found = {}
    for host in ("hv1", "hv2", "hv3"):
        members = json.loads(lab.run(host, "vswitchctl", "db", "status", "--json"))["members"]
        found[host] = next(member["address"] for member in members if member["here"])
    return found


def test_two_databases_are_named_and_made_one_without_losing_a_packet(healed: Lab, tmp_path: Path) -> None:
    lab = healed
    until(lambda: all(lab.in_sync(host) for host in ("hv1", "hv2", "hv3")), "all are in sync")
    members = addresses(lab)
    lab.ok("fail", "mgmt", "hv1")  # hv2 and hv3 go on, and hv1 takes them for lost
    until(lambda: not lab.succeeds("hv1", "vswitchctl", "db", "status"), "hv1 misses them")
    lab.run("hv1", "vswitchctl", "db", "init", "--recover", members["hv1"])
    lab.ok("heal")

    until(lambda: {view["status"] for view in hosts(lab, "hv2").values()} == {"failed"}, "all are named")
    reason = hosts(lab, "hv3")["hv1"]["reason"]
    assert "does not use the same intent database as the other hosts (hv2, hv3)" in reason
    for host in ("hv1", "hv2"):
        status = lab.output(host, "vswitchctl", "db", "status")
        assert "the hosts use 2 separate databases" in status
        assert re.search(r"cluster \w+ \(hv2, hv3\)", status), status
        (finding,) = [
            view
            for view in json.loads(lab.output(host, "vswitchctl", "doctor", "--json"))
            if "the hosts use 2 separate databases" in view["found"]
        ]
        assert "vswitchctl db join --replace ADDRESS MEMBER" in finding["remedy"]

    only = tmp_path / "only.yaml"
    only.write_text("name: only\nhosts: {hv2: {}}\nnodes: {br-only: {kind: bridge, host: hv2}}\n")
    lab.run("hv2", "vswitchctl", "apply", str(only), "--yes")
    current = changed(lab, tmp_path / "changed.yaml", "10.30.1.42/24")
    lab.run("hv2", "vswitchctl", "apply", str(current), "--yes", "--no-wait")
    until(lambda: "10.30.1.42" in lab.run("hv2", "ip", "-n", "red-2", "address"), "hv2 follows its database")
    with no_packet_lost(lab, "hv1", "red-1", "10.30.1.13"):
        planned = lab.output("hv1", "vswitchctl", "apply", str(current), "--yes", "--no-wait")
        assert "the hosts use 2 separate databases" in planned
        joining = ("vswitchctl", "db", "join", "--replace", members["hv2"], members["hv1"])
        refused = lab.output("hv2", *joining)
        lost = r"would delete these topologies from this host.*: only"
        assert re.search(lost, refused.replace("\n", " ")), refused
        lab.run("hv1", "vswitchctl", "apply", str(only), "--yes", "--no-wait")
        lab.run("hv2", *joining)
        lab.run("hv3", "vswitchctl", "db", "join", "--replace", members["hv3"], members["hv1"])
        until(lambda: {view["status"] for view in hosts(lab, "hv3").values()} == {"in-sync"}, "one again")
        lab.run("hv2", "ip", "link", "show", "br-only")
    lab.run("hv3", "vswitchctl", "destroy", "only", "--yes")
    lab.run("hv3", "vswitchctl", "apply", str(lab.file), "--yes")
