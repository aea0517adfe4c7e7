"""An accepted warning is hidden on every host, and lasts as long as its object and its facts."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.lab.labs import Lab
from tests.support.lab.member_and_host import pair
from tests.support.lab.releases import installed
from tests.support.releases import PREVIOUS_RELEASE
from tests.support.samples.encrypted_site import encrypted_site
from tests.support.waiting import until

__all__ = ["pair"]

BACKUP = "/var/lib/vswitchctl/accepted.db"
FOREIGN_PORT = "port stranger on bridge br-2"


def write_site(file: Path, **interface: object) -> None:
    site = encrypted_site(encryption="none")
    site["nodes"]["two"]["interfaces"]["eth0"].update(interface)
    file.write_text(json.dumps(site))


def states(lab: Lab, host: str = "hv1") -> dict[tuple[str, str], str]:
    """Return the warnings, except that about the clock, which is the test machine's."""
    listed = json.loads(lab.run(host, "vswitchctl", "warning", "list", "--json"))
    assert not listed["unknown"]
    return {
        (one["code"], one["object"]): one["state"] for one in listed["warnings"] if one["code"] != "clock"
    }


def accept(lab: Lab, *selection: str) -> None:
    lab.run("hv1", "vswitchctl", "warning", "accept", *selection, "--reason", "it is intended")


def add_port(lab: Lab, name: str) -> None:
    lab.run("hv2", "ovs-vsctl", "add-port", "br-2", name, "--", "set", "Interface", name, "type=internal")


def shows(lab: Lab, host: str, text: str, *arguments: str) -> bool:
    return text in lab.output(host, "vswitchctl", *arguments)


@pytest.fixture
def site(pair: Lab) -> Iterator[Lab]:
    yield pair
    for code, name in states(pair):
        pair.on("hv1", "vswitchctl", "warning", "withdraw", code, name)


def test_a_warning_of_a_host_is_accepted_everywhere_and_restored(site: Lab) -> None:
    assert states(site) == {}
    add_port(site, "stranger")
    until(lambda: shows(site, "hv1", FOREIGN_PORT, "status"), "status warns about the port")
    refused = site.on("hv2", "vswitchctl", "warning", "accept", "ports", "hv2", "--reason", "mine")
    assert refused.returncode == 1 and "member" in refused.stderr, refused
    accept(site, "ports", "hv2")
    until(lambda: not shows(site, "hv2", FOREIGN_PORT, "status"), "the other host hides the warning")
    assert not shows(site, "hv1", FOREIGN_PORT, "status") and not shows(site, "hv1", FOREIGN_PORT, "doctor")
    assert shows(site, "hv2", "because: it is intended", "status", "--verbose")

    site.run("hv1", "vswitchctl", "db", "backup", BACKUP)
    site.run("hv1", "vswitchctl", "warning", "withdraw", "ports", "hv2")
    assert shows(site, "hv1", FOREIGN_PORT, "status")
    assert not shows(site, "hv1", FOREIGN_PORT, "status", "one"), "the namespace is on the other host"
    site.run("hv1", "vswitchctl", "db", "restore", BACKUP, "--yes")
    until(lambda: states(site, "hv2") == {("ports", "hv2"): "accepted"}, "the acceptance is back")

    add_port(site, "second")
    until(lambda: states(site) == {("ports", "hv2"): "changed"}, "the facts have changed")
    assert shows(site, "hv1", "port second", "status") and not shows(site, "hv1", FOREIGN_PORT, "status")
    site.run("hv2", "ovs-vsctl", "del-port", "stranger", "--", "del-port", "second")


def test_a_warning_of_a_file_is_accepted_until_its_topology_is_destroyed(site: Lab) -> None:
    write_site(site.file, learn_limit=7, audit=True, acls="closed")
    document = json.loads(site.file.read_text())
    site.file.write_text(
        json.dumps({**document, "acls": {"closed": [{"direction": "in", "action": "deny"}]}})
    )
    apply = ("apply", str(site.file), "--yes")
    printed = site.output("hv1", "vswitchctl", *apply)
    assert "'learn_limit' has no effect" in printed and "in audit mode" in printed, printed
    accept(site, "validation")
    accept(site, "audit-mode", "site")
    assert not shows(site, "hv1", "warning", *apply)
    until(lambda: not shows(site, "hv2", "warning", "plan", str(site.file)), "the other host is silent")

    site.run("hv1", "vswitchctl", "destroy", "site", "--yes")
    assert states(site) == {}
    assert shows(site, "hv1", "'learn_limit' has no effect", *apply)
    write_site(site.file)
    site.run("hv1", "vswitchctl", *apply)


def test_a_host_of_the_previous_release_has_its_warning_accepted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PYTHONPATH", str(installed(tmp_path, PREVIOUS_RELEASE.commit)))
    monkeypatch.setenv("PYTHONSAFEPATH", "1")
    write_site(tmp_path / "mixed.json")
    lab = Lab(tmp_path / "mixed.json")
    with lab.running():
        monkeypatch.undo()
        lab.run("hv1", "vswitchctl", "restart")
        assert lab.api("hv1", "/hosts")[1]["version"] == PREVIOUS_RELEASE.version
        add_port(lab, "stranger")
        until(lambda: shows(lab, "hv1", FOREIGN_PORT, "status"), "status warns about the port")
        accept(lab, "ports", "hv2")
        assert not shows(lab, "hv1", FOREIGN_PORT, "status")
        until(lambda: not shows(lab, "hv2", FOREIGN_PORT, "status"), "the older host hides its warning")

        lab.run(
            "hv1",
            "ovs-vsctl",
            "add-port",
            "br-1",
            "newer",
            "--",
            "set",
            "Interface",
            "newer",
            "type=internal",
        )
        until(
            lambda: shows(lab, "hv2", "port newer", "status"), "the older host reads the newer one's warning"
        )
        accept(lab, "ports", "hv1")
        until(
            lambda: not shows(lab, "hv2", "port newer", "status"), "the older host reads the new acceptance"
        )
        lab.run("hv2", "vswitchctl", "restart")
        assert states(lab, "hv2") == {("ports", "hv1"): "accepted", ("ports", "hv2"): "accepted"}
