"""Pings between the member hv1, which has `one`, and the ordinary host hv2, which has `two` and `mover`."""

import json
from pathlib import Path

from tests.support.lab.labs import Lab
from tests.support.lab.member_and_host import pair, status_of
from tests.support.lab.releases import installed
from tests.support.releases import PREVIOUS_RELEASE
from tests.support.samples.encrypted_site import encrypted_site
from tests.support.waiting import until
from vswitchctl.intent.reports.migration_grants import GrantedRequest

__all__ = ["pair"]


def unsent_pairs(lab: Lab, host: str) -> dict[str, str]:
    """Ping all pairs, and return the reason for each sender that sent nothing. The others must succeed."""
    done = lab.on(host, "vswitchctl", "ping", "--all", "--json")
    results = json.loads(done.stdout)["results"]
    assert len(results) == 6 and {result["status"] for result in results} <= {"ok", "unknown"}, results
    unsent = {result["source"]: result["reason"] for result in results if result["status"] == "unknown"}
    assert done.returncode == (1 if unsent else 0)
    return unsent


def test_a_member_has_every_host_send(pair: Lab) -> None:
    assert unsent_pairs(pair, "hv1") == {}


def test_an_ordinary_host_sends_only_from_its_own_endpoints(pair: Lab) -> None:
    unsent = unsent_pairs(pair, "hv2")
    assert unsent.keys() == {"one:eth0"} and "only a member" in unsent["one:eth0"]
    assert status_of(pair, GrantedRequest("hv2", "hv1", "POST", "/api/v1/pings"), "guessed") == 403


def test_a_stopped_daemon_sends_nothing_but_the_previous_release_does(pair: Lab, tmp_path: Path) -> None:
    pair.run("hv2", "sh", "-c", "kill -KILL $(cat /run/vswitchctl/daemon.pid)")
    unsent = unsent_pairs(pair, "hv1")
    assert unsent.keys() == {"two:eth0", "mover:eth0"} and "host 'hv2'" in unsent["two:eth0"]
    release = installed(tmp_path, PREVIOUS_RELEASE.commit)
    pair.run("hv2", "env", f"PYTHONPATH={release}", "PYTHONSAFEPATH=1", "vswitchctl", "up")
    until(lambda: pair.in_sync("hv2"), "hv2 is in sync")
    assert unsent_pairs(pair, "hv1") == {}
    # More than 128 pairs begin with a quick round, which the previous release must take too.
    site = encrypted_site(encryption="none")
    for number in range(10, 21):
        interface = {"network": "web", "ip": f"10.1.0.{number}/24", "acls": "mute"}
        site["nodes"][f"n{number}"] = {**site["nodes"]["two"], "interfaces": {"eth0": interface}}
    site["acls"] = {"mute": [{"direction": "in", "action": "deny"}, {"direction": "out", "action": "allow"}]}
    (tmp_path / "site.json").write_text(json.dumps(site))
    pair.run("hv1", "vswitchctl", "apply", str(tmp_path / "site.json"), "--yes")
    command = ("vswitchctl", "ping", "--all", "--timeout", "1")
    assert "39 replied (.), 143 got no reply (X)" in pair.on("hv1", *command).stdout
    assert "37 replied (.), 132 got no reply (X)" in pair.on("hv2", *command).stdout
