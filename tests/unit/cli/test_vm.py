"""`vswitchctl vm` and `vswitchctl import`, over the REST API."""

import json
from collections.abc import Iterator

import pytest

from tests.support.api.command_line import CommandLine
from tests.support.api.served_api import Served, served_api
from vswitchctl.model.views.vms import LibvirtNetworkView, NicRequest, NicView, VmView

MAC = "52:54:00:aa:00:01"
OTHER = "52:54:00:aa:00:02"
VIEWS = (
    VmView(
        domain="db 1",
        uuid="u-1",
        state="running",
        problem="NIC 3 has no MAC address",
        nics=(
            NicView(
                mac=MAC, type="ethernet", device="vnet0", bridge="br-a", topology="pair", network="web",
                entity=f"interfaces/db1:{MAC}", status="in-sync", addresses=("10.1.0.5/24",),
                addresses_from="topology",
            ),
            NicView(mac=OTHER, device="vnet1", addresses=("10.9.0.5/24",), addresses_from="lease"),
        ),
    ),
    VmView(
        domain="later",
        nics=(
            NicView(
                mac=MAC, topology="pair", entity=f"interfaces/later:{MAC}", network="web", status="pending",
                reason="there is no domain 'later' yet",
            ),
        ),
    ),
    VmView(domain="bare", uuid="u-2", state="shut off"),
)  # fmt: skip


@pytest.fixture
def api() -> Iterator[Served]:
    with served_api() as served:
        served.service.vm_views = VIEWS
        yield served


def test_nics_with_where_they_are(cli: CommandLine) -> None:
    result = cli.run("vm", "list")
    assert (result.code, result.err) == (0, "")
    header, bare, first, second, third, *reasons = (line.rstrip() for line in result.out.splitlines())
    assert header.split() == [
        "DOMAIN",
        "STATE",
        "NIC",
        "TAP",
        "BRIDGE",
        "NETWORK",
        "STATUS",
        "HEALTH",
        "ADDRESSES",
        "ENTITY",
    ]
    assert first.split() == [
        "db",
        "1",
        "running",
        MAC,
        "vnet0",
        "br-a",
        "web",
        "in-sync",
        "10.1.0.5/24",
        f"pair/interfaces/db1:{MAC}",
    ]
    assert second.split()[2:] == ["running", OTHER, "vnet1", "not", "declared", "10.9.0.5/24", "(lease)"]
    assert third.split()[:4] == ["later", "not", "defined", MAC]
    assert bare.split() == ["bare", "shut", "off"]
    assert [line for line in reasons if line] == [
        "db 1: NIC 3 has no MAC address",
        f"interfaces/later:{MAC} is pending: there is no domain 'later' yet",
    ]
    views = json.loads(cli.run("vm", "list", "--json").out)
    assert tuple(VmView.model_validate(view) for view in views) == tuple(
        sorted(VIEWS, key=lambda view: view.domain)
    )


def test_a_shut_off_vm_is_explained_only_if_its_nic_is_refused(cli: CommandLine, api: Served) -> None:
    waiting = NicView(mac=MAC, topology="pair", entity=f"interfaces/a:{MAC}", status="pending", reason="off")
    refused = NicView(mac=OTHER, topology="pair", entity="nodes/a", status="pending", reason="refused")
    api.service.vm_views = (VmView(domain="a", uuid="u-1", state="shut off", nics=(waiting, refused)),)
    lines = cli.run("vm", "list").out.splitlines()
    assert [line for line in lines if " is pending" in line] == ["nodes/a is pending: refused"]


def test_networks(cli: CommandLine, api: Served) -> None:
    api.service.network_views = (
        LibvirtNetworkView(name="default", uri="u", forward="nat", bridge="virbr0", kind="linux-bridge"),
        LibvirtNetworkView(name="lan", uri="u", active=False, portgroups=("a", "b"), topology="pair"),
    )
    _, default, lan = (line.split() for line in cli.run("vm", "networks").out.splitlines())
    assert default == ["default", "yes", "nat", "virbr0", "linux-bridge"]
    assert lan == ["lan", "no", "a,", "b", "pair"]


def test_attach_and_detach(cli: CommandLine, api: Served) -> None:
    result = cli.run("vm", "attach", "db 1", MAC, "--model", "e1000", "--config")
    assert (result.code, result.out, result.err) == (0, f"attached NIC {MAC} to VM db 1\n", "")
    assert api.service.attached == [("db 1", NicRequest(mac=MAC, model="e1000", config=True))]
    result = cli.run("vm", "detach", "db 1", MAC)
    assert (result.code, result.out) == (0, f"asked VM db 1 to release NIC {MAC}\n")
    assert api.service.detached == [("db 1", MAC, False)]

    for verb, said in (("attach", "attached"), ("detach", "detaching")):
        result = cli.run("vm", verb, "db 1", MAC, "--json")
        assert json.loads(result.out) == {said: MAC, "domain": "db 1"}

    result = cli.run("vm", "attach", "no", MAC)
    assert (result.code, result.err) == (1, "error: no domain 'no'; list them: vswitchctl vm list\n")
    for mac, said in (
        ("52:54", "a MAC address must be six pairs of hex digits"),
        ("01:00:5e:00:00:01", "this is a multicast MAC address"),
        (MAC.upper(), "the name of a NIC must be its MAC address in lower case"),
    ):
        result = cli.run("vm", "attach", "db 1", mac)
        assert result.code == 1
        assert result.err.startswith(f"error: mac: {said}"), result.err


def test_import_writes_a_topology(cli: CommandLine) -> None:
    result = cli.run("import", "libvirt", "--name", "all", "--tenant", "red")
    assert (result.code, result.err) == (0, "")
    assert result.out.split() == ["name:", "all", "tenants:", "red:", "{}"]
    assert cli.run("import", "libvirt", "-o", "all.yaml").out == ""
    assert "name: discovered" in (cli.directory / "all.yaml").read_text()
    assert cli.run("validate", "all.yaml").code == 0
    assert json.loads(cli.run("import", "libvirt", "--json").out)["name"] == "discovered"


def test_files_of_several_hosts_are_joined(cli: CommandLine) -> None:
    vlans = (
        "networks: {web: {tenant: red}}\nnodes: {lan-eno1: {kind: lan, interface: eno1, trunk: {web: 101}}}"
    )
    for host in ("hv1", "hv2"):
        cli.write(f"{host}.yaml", f"name: {host}\ntenants: {{red: {{}}}}\n{vlans}\n")
    result = cli.run("import", "hosts", "hv1.yaml", "hv2.yaml", "--name", "site", "--plug")
    assert (result.code, "ends: [br-hv2, lan-eno1]" in result.out) == (0, True)
    assert "one LAN named 'lan-eno1': eno1 on hv1, eno1 on hv2" in result.err
    for files, said in (
        (
            ("hv1.yaml", "hv1.yaml"),
            (
                "uses the topology name 'hv1', which another file already uses; create each file "
                "again, and use the host's name as the topology name"
            ),
        ),
        (("site.yaml",), "already describes several hosts"),
    ):
        cli.write("site.yaml", result.out)
        refused = cli.run("import", "hosts", *files)
        assert refused.code == 1 and said in refused.err


@pytest.mark.parametrize("group", ["vm", "import"])
def test_a_group_alone_tells_its_commands(cli: CommandLine, group: str) -> None:
    result = cli.run(group)
    assert (result.code, result.err) == (0, "")
    assert "Commands" in result.out
