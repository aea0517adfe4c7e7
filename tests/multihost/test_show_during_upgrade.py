"""`show` of this release lists the objects of a daemon that still runs the previous release."""

import json
from pathlib import Path

from tests.support.lab.labs import Lab
from tests.support.lab.member_and_host import pair
from tests.support.lab.releases import installed
from tests.support.releases import PREVIOUS_RELEASE
from tests.support.waiting import until

__all__ = ["pair"]


def test_show_lists_what_a_daemon_of_the_previous_release_has(pair: Lab, tmp_path: Path) -> None:
    pair.run("hv2", "sh", "-c", "kill -KILL $(cat /run/vswitchctl/daemon.pid)")
    release = installed(tmp_path, PREVIOUS_RELEASE.commit)
    pair.run("hv2", "env", f"PYTHONPATH={release}", "PYTHONSAFEPATH=1", "vswitchctl", "up")
    until(lambda: pair.in_sync("hv2"), "hv2 is in sync")
    for host, options in (("hv1", ("--host", "hv2")), ("hv2", ())):
        for noun, expected in (("hosts", PREVIOUS_RELEASE.version), ("nodes", "mover")):
            assert expected in pair.run(host, "vswitchctl", "show", noun, *options)
        shown = pair.on(host, "vswitchctl", "show", "nodes", "--json", *options)
        assert not shown.stderr
        health = {node["name"]: node["health"] for node in json.loads(shown.stdout)}
        assert health["br-2"] == "ok", health
