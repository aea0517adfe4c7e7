"""A host of 0.14.0 with stored hazards is checked, upgraded and corrected as the changelog says."""

import shutil
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.commands import inside, run
from tests.support.daemon.stack import Stack, as_before, started
from tests.support.lab.releases import installed
from tests.support.releases import PREVIOUS_RELEASE
from tests.support.scenarios.changing_resolver import RESOLVER, ChangingResolver, query
from tests.support.scenarios.outsiders import outsider
from tests.support.scenarios.rented_server import FAR4, HOST, PROVIDER, ask, provider, serving
from tests.support.waiting import until

ROUTER6, APP6 = "2001:db8:5::1", "2001:db8:2::9"
LATER_NODE = "{kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.3.0.30/24}}}"
RULE_FOR_LATER_NODE = '  later: [{direction: in, action: allow, from: {interface: "later:eth0"}}]\nexpect:'

FINDINGS = {
    "home": ["DNS queries leave these networks", "IPv6 passes the denials"],
    "remote": ["'always from 10.0.0.0/8 to interface jump:eth0, tcp 22' is broken"],
    "shop": [
        "ACL 'closed' allows nothing outbound",
        "forbids the outside, but the DNS service of network 'logs'",
        "a VM that names no port group would get none",
        "ACL 'nomail' deny only some traffic",
        "'always from interface app:eth0 to outside, tcp 80' is broken",
    ],
    "tunnels": [],
}

STEPS = {
    "home": {
        "{subnets: 192.168.1.0/24}": '{subnets: [192.168.1.0/24, "2001:db8:5::/64"]}',
        "{address: 10.1.0.2}": "{address: 10.1.0.2, resolvers: host}",
    },
    "remote": {"10.0.0.0/8": "10.7.0.0/24"},
    "shop": {
        "10.2.0.1, dhcp: true": "10.2.0.1, dhcp: {resolvers: host}",
        "10.6.0.1, dhcp: true": "10.6.0.1, dhcp: {resolvers: []}",
        "{locked:": "{default: {}, locked:",
        "ports: 25}": "ports: 25}, {direction: out, action: allow}",
        '{interface: "app:eth0"}': "{cidr: 10.5.0.9/32}",
        '"fd00:7::1/128"': '{interface: "host:dual0"}',
    },
    "tunnels": {"hosts: all": "hosts: all, encryption: none"},
}
"""The edits that the changelog asks for, as the old and the new text."""


@pytest.fixture
def old(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Stack]:
    """Run the previous release on a host with a provider, a resolver and three LANs."""
    shutil.copytree(Path(__file__).with_name("upgrade_hazards"), tmp_path, dirs_exist_ok=True)
    monkeypatch.chdir(tmp_path)
    Path("resolv.conf").write_text(f"nameserver {RESOLVER}\n")
    monkeypatch.setenv("VSWITCHCTL_HOST", "hv1")
    monkeypatch.setenv("VSWITCHCTL_LIBVIRT_URIS", "none")
    with ExitStack() as cleanup:
        cleanup.enter_context(as_before())
        cleanup.enter_context(provider())
        cleanup.enter_context(outsider("pc", "to-pc", "10.4.0.50/24"))
        inside("ip", "route", "add", "default", "via", "10.4.0.1", namespace="pc")
        cleanup.enter_context(outsider("router", "to-router", f"{ROUTER6}/64"))
        cleanup.enter_context(outsider("camera", "to-camera", "10.1.0.50/24"))
        cleanup.enter_context(ChangingResolver().running(HOST))
        run("mount", "--bind", "resolv.conf", "/etc/resolv.conf")
        cleanup.callback(run, "umount", "/etc/resolv.conf")
        with monkeypatch.context() as former:
            former.setenv("PYTHONPATH", str(installed(tmp_path, PREVIOUS_RELEASE.commit)))
            former.setenv("PYTHONSAFEPATH", "1")
            stack = cleanup.enter_context(started())
        yield stack


def store_the_hazards(old: Stack) -> None:
    old.cli("apply", "tunnels.yaml", "--yes", "--no-wait")  # Its second host does not exist.
    for name in ("home", "remote", "shop"):
        old.apply(Path(f"{name}.yaml"))
    inside("ip", "address", "add", "2001:db8:5::77/64", "dev", "eth0", "nodad", namespace="guest")
    # A rule names a node that the file lacks.
    Path("later.yaml").write_text(LATER_NODE)
    old.cli("node", "set", "shop", "later", "later.yaml")
    edit("shop", {"expect:": RULE_FOR_LATER_NODE})
    old.apply(Path("shop.yaml"))


def edit(name: str, replacements: dict[str, str]) -> None:
    file = Path(f"{name}.yaml")
    text = file.read_text()
    for before, after in replacements.items():
        assert text.count(before) == 1, before
        text = text.replace(before, after)
    file.write_text(text)


def words(stack: Stack, *arguments: str, code: int) -> str:
    done = stack.call(*arguments)
    assert done.returncode == code, done.stdout + done.stderr
    return " ".join((done.stdout + done.stderr).split())


def find_open_paths() -> set[str]:
    paths = {
        "DNS under a denial": query("box", "10.2.0.1", "a.example").answer,
        "DNS under an assertion": query("log", "10.6.0.1", "a.example").answer,
        "DNS of a LAN": query("safe", "10.1.0.2", "a.example").answer,
        "past a lone denial": ask("mail", FAR4, seconds=1),
        "NAT of an undeclared machine": ask("pc", FAR4, seconds=1),
        "IPv6 of a denied LAN": ask("guest", ROUTER6, seconds=1),
        "IPv6 of the host": ask(HOST, APP6, seconds=1),
    }
    return {name for name, reply in paths.items() if reply}


def assert_open(paths: set[str]) -> None:
    try:
        until(lambda: find_open_paths() == paths, "the expected paths are open")
    except AssertionError:
        assert find_open_paths() == paths  # This comparison shows the difference.


def check_the_stored_topologies(new: Stack) -> None:
    report = new.json("validate", "--stored", code=1)
    assert [topology["name"] for topology in report["topologies"]] == list(FINDINGS)
    for topology in report["topologies"]:
        expected = FINDINGS[topology["name"]]
        assert topology["valid"] == (not expected)
        for finding, text in zip(topology["findings"], expected, strict=True):
            assert text in finding["message"]
    printed = words(new, "validate", "--stored", code=1)
    assert "shop.yaml:5: error: networks.db.dhcp: ACL 'closed'" in printed
    assert "stored topology 'tunnels' is valid" in printed
    assert "The hosts were not checked" in printed


def test_the_steps_before_an_upgrade_are_complete(old: Stack) -> None:
    new = Stack(old.run_dir.parent)
    store_the_hazards(old)
    with serving(PROVIDER, "router", "app"):
        paths = {"DNS under a denial", "DNS under an assertion", "DNS of a LAN"}
        paths |= {"IPv6 of a denied LAN", "IPv6 of the host"}
        assert_open(paths)

        before = old.daemon_pid(), old.json("history", "shop")
        check_the_stored_topologies(new)
        assert (old.daemon_pid(), old.json("history", "shop")) == before
        assert old.get("/hosts")[0]["version"] == PREVIOUS_RELEASE.version

        new.cli("restart")
        assert new.get("/hosts")[0]["version"] != PREVIOUS_RELEASE.version
        paths.add("NAT of an undeclared machine")
        paths.remove("IPv6 of the host")
        assert_open(paths)
        check_the_stored_topologies(new)
        status = words(new, "status", "--verbose", code=1)
        for text in (*FINDINGS["home"], *FINDINGS["shop"][:-1]):
            assert text in status

        assert "does not say whether its tunnels" in words(new, "validate", "tunnels.yaml", code=1)
        for name, replacements in STEPS.items():
            edit(name, replacements)
        new.cli("apply", "tunnels.yaml", "--yes", "--no-wait")
        assert "--accept default-changed" in words(new, "apply", "home.yaml", "--yes", code=1)
        new.cli("apply", "home.yaml", "--yes", "--accept", "default-changed")
        new.cli("apply", "remote.yaml", "--yes")
        new.cli("apply", "shop.yaml", "--yes")
        paths -= {"DNS under an assertion", "IPv6 of a denied LAN"}
        paths |= {"past a lone denial", "IPv6 of the host"}
        assert_open(paths)
        new.cli("validate", "--stored")

        edit("shop", {"ports: 80}, {": "ports: 80}, {direction: out, action: deny, to: 192.0.2.0/24}, {"})
        assert "--accept lan-cut-off" in words(new, "apply", "shop.yaml", "--yes", code=1)
        new.apply(Path("shop.yaml"), accept="lan-cut-off")
        assert_open(paths - {"NAT of an undeclared machine"})
