"""A real daemon accepts the files of every guide, and answers the guide's read-only commands.

The test goes through a page from top to bottom. Namespaces stand in for the VMs that the commands name, and
veth pairs for the host's NICs. tests/vm/test_tutorials.py runs the tutorials, with real VMs.
"""

import re
import shlex
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
import yaml

from tests.support import documents
from tests.support.commands import run
from tests.support.daemon.stack import Stack, destroy_all, running
from tests.support.documents import Line
from tests.support.manual_examples import Example, examples
from tests.support.paths import TOPOLOGIES
from tests.support.scenarios.rented_server import provider

NICS = ("eth1", "eth2", "eno1", "eno2", "wan0")

READ_ONLY = re.compile(
    r"vswitchctl (acls|conns|doctor|events|export|flows|graph|history|macs|meters|migrations|plan|show|status"
    r"|trace|validate|verify|acl record|acl suggest|cluster status|node show|token list|vm list)\b"
)
VERDICT_CODES = {"plan": 2, "trace": 2, "doctor": 1, "status": 1}
"""The exit codes that report a change, a drop or a fault. The NICs lead nowhere, so faults are expected."""

ONLY_PLANNED = ("monitored", "on-tunnels", "on-vlans", "rack-trunk", "webshop")
"""The examples that have several hosts."""

NOT_APPLIED = {
    "delay:": "it needs netem",
    "encryption: wireguard": "it needs the kernel datapath",
    "min_rate:": "it needs the kernel datapath",
    "ovsdb:": "it needs a remote switch",
}
"""The daemon refuses even to plan a file with one of these keys. tests/unit/docs still validates the file."""

BORROWED = {
    "apply-a-change": ("web-acl",),
    "first-site": ("office-nat",),
    "send-a-probe": ("web-acl",),
    "trace-a-packet": ("first-network", "web-acl"),
    "troubleshoot": ("first-network",),
    "use-the-command-line": ("first-network", "two-tenants"),
    "use-the-web-ui": ("shop",),
    "verify-isolation": ("two-tenants",),
    "acls": ("web-acl",),
}
"""The examples from elsewhere that a page without a file of its own talks about."""

VMS = {
    "filtered": {"app1": "backend", "db1": "backend"},
    "office-nat": {"web1": "web", "vm1": "web"},
    "rented": {"web1": "vms", "web2": "vms"},
    "routed": {"web1": "web", "db1": "db"},
    "server": {"vm1": "vms"},
}
"""The VMs that the commands expect in an example, with their networks."""

NOT_RUN = {
    "vswitchctl acl record backend/db1": "it needs a real VM",
    "vswitchctl acl suggest backend/db1": "it needs a real VM",
    "vswitchctl cluster status --wait": "it needs a cluster",
    "vswitchctl export default": "it needs an adopted network",
    "vswitchctl graph lab.yaml": "it needs the reader's file",
    "vswitchctl meters br-fast": "its bridge is in no example of the manual",
    "vswitchctl migrations 8c0d419f": "it needs a migration",
    "vswitchctl node show web-acl web3": "it needs the result of a command that writes",
    "vswitchctl trace vm1 updates.example.org --tcp 443": "it needs a DNS server",
    "vswitchctl trace web1 updates.example.org --tcp 443": "it needs a DNS server",
}


def typed(line: Line) -> str:
    """Return a command without its comment and its redirection."""
    return re.sub(r" +(#|>) .*", "", line.text)


def read_only_commands(page: str) -> list[Line]:
    return [line for line in documents.commands(page) if READ_ONLY.match(line.text)]


PAGES = [
    page
    for page in documents.MANUAL
    if page not in documents.pages("tutorials") and (examples(page) or read_only_commands(page))
]


@pytest.fixture(scope="module")
def daemon() -> Iterator[Stack]:
    """A daemon on the host hv1, which has a default route, NICs, and libvirt's mock hypervisor."""
    with ExitStack() as cleanup:
        cleanup.enter_context(provider())
        for nic in NICS:
            run("ip", "link", "add", nic, "up", "type", "veth", "peer", "name", f"{nic}-far")
            cleanup.callback(run, "ip", "link", "delete", nic)
            run("ip", "link", "set", f"{nic}-far", "up")
        run("ip", "link", "add", "virbr0", "up", "type", "bridge")
        cleanup.callback(run, "ip", "link", "delete", "virbr0")
        environment = cleanup.enter_context(pytest.MonkeyPatch.context())
        environment.setenv("VSWITCHCTL_HOST", "hv1")
        environment.setenv("VSWITCHCTL_LIBVIRT_URIS", "test:///default")
        yield cleanup.enter_context(running())


@pytest.fixture
def host(daemon: Stack, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Stack]:
    """The daemon without a topology, and a working directory for the files of a page."""
    (tmp_path / "topologies").symlink_to(TOPOLOGIES)
    monkeypatch.chdir(tmp_path)
    yield daemon
    destroy_all(daemon)


def apply(host: Stack, text: str) -> None:
    name = yaml.safe_load(text)["name"]
    file = Path(f"{name}.yaml")
    file.write_text(text)
    if any(key in text for key in NOT_APPLIED):
        return
    if name in ONLY_PLANNED:
        host.cli("plan", str(file), code=2)
        return
    host.apply(file)
    assert host.in_sync(name)
    for vm, network in VMS.get(name, {}).items():
        bridge = host.vsctl("list-br").split()[0]
        node = {
            "kind": "namespace",
            "bridge": bridge,
            "interfaces": {"eth0": {"network": network, "ip": "auto"}},
        }
        Path("node.yaml").write_text(yaml.safe_dump(node))
        host.cli("node", "set", name, vm, "node.yaml")


def failure_of(host: Stack, command: str) -> str | None:
    # A file that a command writes belongs in the working directory, where the next run does not find it.
    _, *arguments = shlex.split(command.replace(" /root/", " ./"))
    done = host.call(*arguments)
    is_verdict = done.returncode == VERDICT_CODES.get(arguments[0]) and done.stdout and not done.stderr
    if done.returncode == 0 or is_verdict:
        return None
    return f"{command}: exit code {done.returncode}\n{done.stdout}{done.stderr}"


@pytest.mark.parametrize("page", PAGES)
def test_the_files_and_commands_of_a_guide_work(host: Stack, page: str) -> None:
    for name in BORROWED.get(Path(page).stem, ()):
        file = TOPOLOGIES / f"{name}.yaml"
        apply(host, file.read_text() if file.exists() else documents.topology(name))
    steps: dict[int, Example | Line] = {example.place.number: example for example in examples(page)}
    steps |= {line.number: line for line in read_only_commands(page) if typed(line) not in NOT_RUN}
    failures = []
    for _, step in sorted(steps.items()):
        if isinstance(step, Line):
            failures.append(failure_of(host, typed(step)))
            continue
        if not step.is_fragment:
            destroy_all(host)  # The files of a page are alternatives, which use the same names.
        apply(host, step.text)
    assert not any(failures), "\n".join(filter(None, failures))


def test_the_lists_of_this_file_name_only_what_the_manual_has() -> None:
    names = {example.data["name"] for page in PAGES for example in examples(page)}
    assert {*ONLY_PLANNED, *VMS} <= names
    assert all(
        any(key in example.text for page in PAGES for example in examples(page)) for key in NOT_APPLIED
    )
    assert set(BORROWED) <= {Path(page).stem for page in PAGES}
    assert set(NOT_RUN) <= {typed(line) for page in PAGES for line in read_only_commands(page)}
