"""The `vm` commands, which list the VMs, choose their addresses, and attach, detach or release their NICs."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Annotated

import typer
lazy from pydantic import ValidationError
lazy from rich.text import Text

from vswitchctl.api_client.client import quote_name
from vswitchctl.cli.common import complete, context
from vswitchctl.cli.common.context import AllWarningsOption, JsonOption
from vswitchctl.cli.common.output import (
    console,
    print_document,
    print_json,
    print_table,
    print_text,
    print_views,
    status_text,
)
from vswitchctl.cli.vm_address import choose_address
from vswitchctl.errors import UserError
from vswitchctl.model.entity_id import Section
from vswitchctl.model.warning_kinds import group_by_kind, one_line
from vswitchctl.shell_words import shell_command
lazy from vswitchctl.model.views.health import HealthView
lazy from vswitchctl.model.views.recovery import ReleaseView
lazy from vswitchctl.model.views.vms import LibvirtNetworkView, NicRequest, NicView, VmView

type NicHealth = Mapping[tuple[str, str, str], HealthView]

VM_COLUMNS = ("DOMAIN", "STATE", "NIC", "TAP", "BRIDGE", "NETWORK", "STATUS", "HEALTH", "ADDRESSES", "ENTITY")
NETWORK_COLUMNS = ("NAME", "ACTIVE", "FORWARD", "BRIDGE", "KIND", "PORT GROUPS", "TOPOLOGY")

vm_app = typer.Typer(help="List the VMs, choose their addresses, and attach, detach or release their NICs.")

DomainArgument = Annotated[
    str, typer.Argument(metavar="DOMAIN", help="The name or UUID of the VM in libvirt.")
]
MacArgument = Annotated[str, typer.Argument(metavar="MAC", help="The NIC's MAC address.")]
ConfigOption = Annotated[
    bool,
    typer.Option(
        "--config",
        help=(
            "Also change the VM's persistent configuration, so that the change remains after the VM's next "
            "start."
        ),
    ),
]


def register(app: typer.Typer) -> None:
    app.add_typer(vm_app, name="vm")


@vm_app.callback(invoke_without_command=True)
def choose(ctx: typer.Context) -> None:
    if ctx.invoked_subcommand is None:
        print_document(ctx.get_help())


@vm_app.command("list")
def list_vms(
    ctx: typer.Context,
    host: complete.HostOption = None,
    verbose: AllWarningsOption = False,
    json: JsonOption = False,
) -> None:
    """List the VMs and their NICs, with network, status, health and addresses."""
    with context.client(ctx) as client:
        views = client.list("/vms", VmView)
        reports = () if json else client.list("/health", HealthView, kind="vm-interface")
    if json:
        print_json(views)
        return
    health = {(report.host, report.topology, report.entity): report for report in reports if report.entity}
    rows = []
    view_of_each_row = []
    for view in views:
        for row in _vm_rows(view, health):
            rows.append(row)
            view_of_each_row.append(view)
    print_views(VM_COLUMNS, rows, view_of_each_row)
    for report in reports:
        if report.is_fault:
            print_text(f"{report.entity or report.name} is {report.health}: {report.reason}")
    _print_reasons(views, verbose)


def _vm_rows(view: VmView, health: NicHealth) -> Iterator[Sequence[str | Text]]:
    head = (view.domain, view.state or "not defined")
    for nic in view.nics:
        yield (*head, *_nic_cells(nic, health.get((view.host, nic.topology, nic.entity))))
    if not view.nics:
        empty_cells = [""] * (len(VM_COLUMNS) - len(head))
        yield (*head, *empty_cells)


def _nic_cells(nic: NicView, report: HealthView | None) -> Sequence[str | Text]:
    status = status_text(nic.status) if nic.status is not None else "not declared"
    origin = f" ({nic.addresses_from})" if nic.addresses_from not in ("", "topology") else ""
    entity = f"{nic.topology}/{nic.entity}" if nic.topology else ""
    addresses = ", ".join(nic.addresses) + origin
    health = status_text(report.health) if report is not None else ""
    return nic.mac, nic.device, nic.bridge, nic.network, status, health, addresses, entity


def _print_reasons(views: Sequence[VmView], verbose: bool) -> None:
    terminal = console()
    nics = []
    for view in views:
        if view.problem:
            terminal.print(Text.assemble((view.domain, "bold"), f": {view.problem}"))
        for nic in view.nics:
            # Skip a NIC that only waits for its VM, because the table says that the VM is shut off.
            # The entity of a refused NIC is a node instead of an interface, so its reason is printed.
            is_expected = view.state == "shut off" and nic.status == "pending"
            if is_expected and Section.INTERFACES.has(nic.entity):
                continue
            if nic.status is not None and nic.reason and (verbose or not nic.accepted):
                nics.append(nic)
    nics.sort(key=lambda nic: nic.status == "in-sync")  # The reason of such a NIC is only a warning.
    for first, *others in group_by_kind(nics, id if verbose else _kind_of_reason):
        reason = one_line(first.reason, [nic.entity for nic in others])
        if first.accepted:
            reason += f" (accepted because: {first.accepted})"
        status = status_text(str(first.status))
        terminal.print(Text.assemble((first.entity, "bold"), " is ", status, f": {reason}"))


def _kind_of_reason(nic: NicView) -> object:
    return nic.warning.code if nic.warning else (nic.status, nic.code or nic.reason)


vm_app.command("address")(choose_address)


@vm_app.command("networks")
def networks(ctx: typer.Context, host: complete.HostOption = None, json: JsonOption = False) -> None:
    """List libvirt's networks and other Linux bridges.

    The list includes the Linux bridges that belong neither to libvirt nor to a topology.
    """
    with context.client(ctx) as client:
        views = client.list("/vms:networks", LibvirtNetworkView)
    if json:
        print_json(views)
        return
    rows = (
        (
            view.name,
            "yes" if view.active else "no",
            view.forward,
            view.bridge,
            view.kind,
            ", ".join(view.portgroups),
            view.topology,
        )
        for view in views
    )
    print_table(NETWORK_COLUMNS, rows)


def _refuse_name(mac: str, remedy: str) -> None:
    if ":" not in mac:
        raise UserError(f"'{mac}' is not the MAC address of a NIC", remedy)


@vm_app.command("attach")
def attach(
    ctx: typer.Context,
    domain: DomainArgument,
    mac: MacArgument,
    model: Annotated[str, typer.Option("--model", help="The NIC model that the VM sees.")] = "virtio",
    config: ConfigOption = False,
    json: JsonOption = False,
) -> None:
    """Attach a NIC to a running VM. The NIC is connected to the bridge that its topology declares."""
    virsh = shell_command("virsh attach-interface", domain, "network", mac, model=model, persistent=True)
    _refuse_name(mac, f"to connect the VM to a network of that name, use: {virsh}")
    try:
        request = NicRequest(mac=mac, model=model, config=config)
    except ValidationError as error:
        first = error.errors()[0]
        raise UserError(f"{first['loc'][0]}: {first['msg'].removeprefix('Value error, ')}") from error
    with context.client(ctx) as client:
        client.send("POST", f"/vms/{quote_name(domain)}/nics", request)
    if json:
        print_json({"attached": mac, "domain": domain})
    else:
        print_text(f"attached NIC {mac} to VM {domain}")


@vm_app.command("detach")
def detach(
    ctx: typer.Context,
    domain: DomainArgument,
    mac: MacArgument,
    config: ConfigOption = False,
    json: JsonOption = False,
) -> None:
    """Detach a NIC from a running VM. The NIC disappears when the VM's operating system releases it."""
    _refuse_name(mac, "find the NIC with 'vswitchctl vm list', and use: vswitchctl vm detach DOMAIN MAC")
    with context.client(ctx) as client:
        path = f"/vms/{quote_name(domain)}/nics/{quote_name(mac)}"
        client.send("DELETE", path, None, {"config": config})
    if json:
        print_json({"detaching": mac, "domain": domain})
    else:
        print_text(f"asked VM {domain} to release NIC {mac}")


@vm_app.command("release")
def release(ctx: typer.Context, domain: DomainArgument, json: JsonOption = False) -> None:
    """Release the NICs of a VM that was lost with its host.

    A new VM with the same MAC address then gets the same IP addresses. Run this command on a member of the
    database cluster. The command is refused unless the VM's host is dead.

    If you give a MAC address instead of a VM, the addresses that are reserved for it become free.
    """
    with context.client(ctx) as client:
        view = client.one("POST", f"/vms/{quote_name(domain)}/release", ReleaseView)
    if json:
        print_json(view)
        return
    for nic in view.nics:
        if not view.domain:  # The user gave a MAC address instead of a VM.
            print_text(f"No address is reserved for {nic.mac} in network {nic.network} any more.")
            continue
        addresses = f" The MAC address keeps {', '.join(nic.addresses)}." if nic.addresses else ""
        print_text(f"Released NIC {nic.mac} of VM {view.domain} in network {nic.network}.{addresses}")
