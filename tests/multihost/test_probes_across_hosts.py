"""Probes between the member hv1, which has `one`, and the ordinary host hv2, which has `two` and `mover`."""

import json
import time
from pathlib import Path
from typing import Any

from tests.support.lab.labs import Lab
from tests.support.lab.member_and_host import pair, status_of
from tests.support.lab.releases import installed
from tests.support.releases import PREVIOUS_RELEASE
from tests.support.waiting import until
from vswitchctl.intent.reports.migration_grants import GrantedRequest

__all__ = ["pair"]

SILENT = "table inet guest { chain in { type filter hook input priority 0; tcp dport 81 drop; }; }"


def probed(lab: Lab, host: str, arguments: str) -> dict[str, Any]:
    done = lab.on(host, "vswitchctl", "trace", *arguments.split(), "--send", "--json")
    assert done.stdout, done.stderr
    return json.loads(done.stdout)["probe"]


def test_a_member_sends_from_and_watches_any_host(pair: Lab) -> None:
    for source, to in (("one", "two"), ("two", "one"), ("two", "mover")):
        result = probed(pair, "hv1", f"{source} {to} --tcp 80")
        assert (result["outcome"], result["guest"]) == ("refused", f"{to}:eth0"), result
    pair.run("hv2", "ip", "netns", "exec", "two", "nft", SILENT)
    start = time.monotonic()
    result = probed(pair, "hv1", "one two --tcp 81")
    print(f"silence across hosts: {time.monotonic() - start:.2f} s")
    assert result["outcome"] == "silent" and "drops port 81" in result["sentence"], result


def test_an_ordinary_host_uses_only_its_own_ports(pair: Lab) -> None:
    assert probed(pair, "hv2", "two one")["outcome"] == "answered"
    pair.run("hv1", "ip", "netns", "exec", "one", "nft", SILENT)
    result = probed(pair, "hv2", "two one --tcp 81")
    assert result["outcome"] == "unknown" and "only a member" in result["sentence"], result
    assert "only a member" in pair.on("hv2", "vswitchctl", "trace", "one", "two", "--send").stderr
    for path in ("/api/v1/probes", "/api/v1/probes:step"):
        assert status_of(pair, GrantedRequest("hv2", "hv1", "POST", path), "guessed") == 403


def test_a_host_of_the_previous_release_receives_and_sends(pair: Lab, tmp_path: Path) -> None:
    pair.run("hv2", "sh", "-c", "kill -KILL $(cat /run/vswitchctl/daemon.pid)")
    release = installed(tmp_path, PREVIOUS_RELEASE.commit)
    pair.run("hv2", "env", f"PYTHONPATH={release}", "PYTHONSAFEPATH=1", "vswitchctl", "up")
    until(lambda: pair.in_sync("hv2"), "hv2 is in sync")
    assert probed(pair, "hv1", "one two --tcp 80")["outcome"] == "refused"
    assert probed(pair, "hv1", "two one --tcp 80")["outcome"] == "refused"
