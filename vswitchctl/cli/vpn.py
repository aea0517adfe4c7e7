"""The `vpn` commands, which let laptops and offices connect with WireGuard."""

import os
import stat
import sys
from contextlib import redirect_stdout, suppress
from typing import Annotated

import typer
lazy import segno

from vswitchctl.cli.apply import TIMEOUT, finish
from vswitchctl.cli.common import complete, context
from vswitchctl.cli.common.context import AcceptOption, JsonOption, TimeoutOption, YesOption
from vswitchctl.cli.common.output import (
    note_line,
    print_document,
    print_json,
    print_table,
    print_text,
    require_consent,
)
from vswitchctl.cli.node import DryRunOption, exit_with_plan
from vswitchctl.cli.plan import VerboseOption, accept_harms, show_plan
from vswitchctl.errors import UserError
lazy from vswitchctl.api_client.client import quote_name
lazy from vswitchctl.cli.common.topology_argument import only_topology
lazy from vswitchctl.model.views.vpn import (
    KEY_PLACEHOLDER,
    HubKeyView,
    VpnClientView,
    VpnConfigView,
    new_vpn_client,
)
lazy from vswitchctl.pki.wireguard_keys import generate_pair

NameArgument = Annotated[str, typer.Argument(metavar="NAME", help="The name of the client's node.")]
TopologyOption = Annotated[
    str | None,
    typer.Option(help="The topology. Default: the only one.", autocompletion=complete.topologies),
]


def register(app: typer.Typer) -> None:
    text = "Let laptops and offices connect with WireGuard."
    commands = typer.Typer(name="vpn", help=text, no_args_is_help=True)
    commands.command()(add)
    commands.command("list")(list_clients)
    commands.command()(config)
    commands.command()(remove)
    commands.command("new-key")(new_key)
    app.add_typer(commands)


def add(
    ctx: typer.Context,
    name: NameArgument,
    network: Annotated[
        str | None, typer.Option(help="The client's network. Default: the VMs' network, or the only network.")
    ] = None,
    key: Annotated[
        str | None, typer.Option(help="The client's public key. Default: make a new pair of keys.")
    ] = None,
    subnet: Annotated[list[str] | None, typer.Option(help="A subnet behind the client. Repeatable.")] = None,
    acl: Annotated[list[str] | None, typer.Option(help="An ACL in place of the default. Repeatable.")] = None,
    replace: Annotated[bool, typer.Option("--replace", help="Revoke the client's present key.")] = False,
    qr: Annotated[bool, typer.Option("--qr", help="Show a QR code for WireGuard's apps.")] = False,
    topology: TopologyOption = None,
    dry_run: DryRunOption = False,
    accept: AcceptOption = None,
    timeout: TimeoutOption = TIMEOUT,
    verbose: VerboseOption = False,
    json: JsonOption = False,
) -> None:
    """Add a client to the stored file, and print its configuration for wg-quick.

    The plan goes to standard error. The private key is printed only this once, and is stored nowhere.
    """
    if qr and (key is not None or json):
        raise UserError(
            "a QR code needs a new private key, and cannot be printed as JSON", "leave out --key and --json"
        )
    pair = generate_pair()
    wanted = new_vpn_client(
        key=pair.public if key is None else key.strip(),
        network=network,
        subnets=subnet or (),
        acls=acl or (),
        replace=replace,
    )
    with context.client(ctx) as client:
        topology = topology or only_topology(client)
        plan = client.plan_vpn_client(topology, name, wanted)
        if dry_run:
            exit_with_plan(plan, json, verbose)
        show_plan(plan, err=True, verbose=verbose)
        operation = client.change_vpn_client(topology, name, wanted, accept=accept_harms(plan, accept))
        # The key is stored now, so print its other half even if the hosts then fail.
        view = client.vpn_config(topology, name)
        _print_config(view if key else view.with_private_key(pair.private), qr=qr, json=json)
        with redirect_stdout(sys.stderr):
            finish(client, operation, timeout, json=False)
    _note_export(topology)


def _print_config(view: VpnConfigView, *, qr: bool = False, json: bool) -> None:
    with suppress(OSError):  # The output is no file, or one of another user.
        if KEY_PLACEHOLDER not in view.text and stat.S_ISREG(os.fstat(sys.stdout.fileno()).st_mode):
            os.fchmod(sys.stdout.fileno(), 0o600)
    if json:
        print_json(view)
    elif qr:
        segno.make(view.app_text, error="l").terminal(compact=True)
    else:
        print_document(view.text)
    sys.stdout.flush()
    for note in view.notes:
        note_line(note)
    if KEY_PLACEHOLDER in view.text:
        note_line(f"replace {KEY_PLACEHOLDER} on the client")


def _note_export(topology: str) -> None:
    note_line(f"to bring your own copy of the file up to date, run: vswitchctl export {topology} -o FILE")


def list_clients(
    ctx: typer.Context, topology: complete.TopologyOption = None, json: JsonOption = False
) -> None:
    """List the clients with their last handshakes."""
    with context.client(ctx) as client:
        views = client.list("/vpn-clients", VpnClientView, topology=topology)
    if json:
        print_json(views)
    elif views:
        print_table(("Topology", "Name", "Network", "Addresses", "State", "Last handshake"), map(_row, views))
    else:
        print_text("no VPN clients")


def _row(view: VpnClientView) -> tuple[str, ...]:
    state = "connected" if view.connected else "not connected"
    handshake = f"{view.last_handshake.astimezone():%Y-%m-%d %H:%M:%S}" if view.last_handshake else "none"
    addresses = " ".join((*view.addresses, *view.subnets))
    return view.topology, view.name, view.network, addresses, state if view.key else "no key", handshake


def config(
    ctx: typer.Context, name: NameArgument, topology: TopologyOption = None, json: JsonOption = False
) -> None:
    """Print the present configuration of a client, without its private key."""
    with context.client(ctx) as client:
        _print_config(client.vpn_config(topology or only_topology(client), name), json=json)


def remove(
    ctx: typer.Context,
    name: NameArgument,
    topology: TopologyOption = None,
    accept: AcceptOption = None,
    timeout: TimeoutOption = TIMEOUT,
    json: JsonOption = False,
) -> None:
    """Remove a client from the stored file, and end its connections."""
    with context.client(ctx) as client:
        topology = topology or only_topology(client)
        finish(client, client.change_vpn_client(topology, name, None, accept=accept or ()), timeout, json)
    _note_export(topology)


def new_key(
    ctx: typer.Context,
    topology: TopologyOption = None,
    tenant: Annotated[str | None, typer.Option(help="The hub's tenant. Default: the only one.")] = None,
    yes: YesOption = False,
    json: JsonOption = False,
) -> None:
    """Give a hub a new key, which the configurations of all its clients then need."""
    with context.client(ctx) as client:
        topology = topology or only_topology(client)
        if tenant is None:
            tenants = list(client.topology(topology).document.tenants)
            if len(tenants) != 1:
                raise UserError(
                    "the topology has not exactly one tenant", "name the hub's tenant with --tenant"
                )
            (tenant,) = tenants
        require_consent(f"Lock out all clients of tenant '{tenant}' until they have the new key?", yes)
        path = f"/topologies/{quote_name(topology)}/tenants/{quote_name(tenant)}/vpn-key"
        view = client.one("POST", path, HubKeyView)
    if json:
        print_json(view)
    else:
        print_text(f"each client now needs the line: PublicKey = {view.key}")
        note_line(f"keep a copy of {view.file}, which no backup contains")
