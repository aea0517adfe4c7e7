"""`show topology` has the state of all hosts, whichever is asked: one without power, and one never seen."""

import json
from pathlib import Path
from typing import Any

import yaml

from tests.support.lab.labs import Lab
from tests.support.waiting import until


def shown(lab: Lab, *what: str) -> Any:
    return json.loads(lab.run("hv1", "vswitchctl", "show", *what, "--json"))


def states(lab: Lab) -> dict[str, str]:
    detail = shown(lab, "topology", "three-hosts")
    return {one["entity"]: one["status"] for one in detail["entities"]}


def test_any_host_shows_what_is_not_in_sync_on_the_others(healed: Lab, tmp_path: Path) -> None:
    lab, file = healed, tmp_path / "more.yaml"
    until(lambda: set(states(lab).values()) == {"in-sync"}, "all hosts are in sync")
    document = yaml.safe_load(lab.file.read_text())
    document["hosts"]["hv4"] = {"address": "192.0.2.4/24", "underlay": "eth1"}
    document["nodes"]["br-4"] = {"kind": "bridge", "host": "hv4"}
    document["nodes"]["wan"] = {"kind": "uplink", "interface": "eth9", "network": "red-lan"}
    document["links"] += [{"ends": ["br-4", "fabric"]}, {"ends": ["wan", "br-2"]}]
    file.write_text(yaml.safe_dump(document))
    underlay_mac = lab.run("hv3", "cat", "/sys/class/net/eth1/address")
    lab.run("hv1", "vswitchctl", "apply", str(file), "--yes", "--no-wait")
    try:
        until(lambda: lab.in_sync("hv1") and lab.in_sync("hv3"), "they have their part")
        until(lambda: states(lab)["nodes/red-3"] == "in-sync", "hv1 hears of it")
        lab.ok("fail", "host", "hv3")
        expected = {
            "br-1": "in-sync",
            "red-2": "in-sync",
            "red-3": "stale",
            "br-3": "stale",
            "br-4": "pending",
        }
        found: dict[str, str] = {}

        def known() -> bool:
            found.update(states(lab))
            return {name: found[f"nodes/{name}"] for name in expected} == expected

        until(known, f"{expected} of {found}")
        assert "in-sync" not in {found["hosts/hv3"], found["hosts/hv4"], found["links/br-2--wan"]}
        told = lab.run("hv1", "vswitchctl", "show", "topology", "three-hosts")
        assert "host hv3 does not reply" in told
        assert "eth9" in told
        assert "the daemon of host hv4 has never been seen" in told
        (view,) = shown(lab, "topologies")
        assert view["status"] == "stale"
        hosts = {host["name"]: host for host in shown(lab, "hosts")}
        assert (hosts["hv4"]["status"], hosts["hv4"]["reachable"]) == ("pending", False)
        assert "on that host, write 'host = hv4' into" in hosts["hv4"]["reason"]
    finally:
        lab.ok("heal")
        lab.run("hv1", "vswitchctl", "apply", str(lab.file), "--yes")
    assert lab.run("hv3", "cat", "/sys/class/net/eth1/address") == underlay_mac
