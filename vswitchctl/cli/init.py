"""The `init` command, which writes a commented topology file as a starting point."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path
from textwrap import wrap
from typing import Annotated
from urllib.parse import urlsplit

import typer

from vswitchctl.cli import init_files
from vswitchctl.cli.common import context
from vswitchctl.cli.common.adoption_hints import adoption_hints, guessed_hints
from vswitchctl.cli.common.context import JsonOption
from vswitchctl.cli.common.output import print_document, print_json, print_lines, warning_line
from vswitchctl.errors import Unreachable, VswitchctlError
from vswitchctl.shell_words import shell_word
from vswitchctl.starter.encryption import EncryptionSupport
from vswitchctl.starter.request import (
    Request,
    Template,
    is_name,
    parse_address,
    parse_hosts,
    parse_outside_address,
)
lazy from vswitchctl.api_client.client import Client
lazy from vswitchctl.drivers.kernel_modules import has_module
lazy from vswitchctl.drivers.netlink.host_network import read_host_network
lazy from vswitchctl.model.views.inventory import HostView
lazy from vswitchctl.starter.proposal import Proposal, propose
lazy from vswitchctl.starter.templates import SCHEMA_FILE, network_names, render

DEFAULT_FILE = Path("topology.yaml")


def init(
    ctx: typer.Context,
    file: Annotated[
        Path,
        typer.Argument(metavar="[FILE]", readable=False, help="The file to write, or - for standard output."),
    ] = DEFAULT_FILE,
    template: Annotated[
        Template,
        typer.Option(
            "--template",
            "-t",
            help=(
                "The template for the topology. The template 'nat' describes one host with NAT. The "
                "template 'trunk' connects several hosts through a VLAN trunk, and 'overlay' connects "
                "several hosts through VXLAN tunnels, which are encrypted if the hosts support WireGuard."
            ),
        ),
    ] = Template.NAT,
    name: Annotated[
        str | None,
        typer.Option(
            "--name",
            help=(
                "The name of the topology. Default: the name of FILE without its suffix. If this "
                "default is invalid or is the word 'topology', a fixed name is used. The fixed name is "
                "'local' with '--template nat', and 'site' with any other template."
            ),
        ),
    ] = None,
    interface: Annotated[
        str | None,
        typer.Option(
            "--interface",
            metavar="DEVICE",
            help=(
                "The network device to use as the uplink. Default: an unused NIC. If there is none, the "
                "template 'nat' writes 'through_host: true', unless you give --outside-address or "
                "--next-hop, and the template 'trunk' shares the NIC of the default route if that is safe, "
                "or else writes CHANGE-ME."
            ),
        ),
    ] = None,
    hosts: Annotated[
        list[str] | None,
        typer.Option(
            "--hosts",
            metavar="NAME[=ADDRESS],...",
            help=(
                "The names of the topology's hosts, each with an optional tunnel address. Default: the "
                "hosts of the database cluster."
            ),
        ),
    ] = None,
    underlay: Annotated[
        str | None,
        typer.Option(
            "--underlay",
            metavar="DEVICE",
            help=(
                "The network device that carries the tunnels between the hosts, for the template 'overlay'. "
                "Give this option if the hosts lack the kernel module openvswitch."
            ),
        ),
    ] = None,
    outside_address: Annotated[
        str | None,
        typer.Option(
            "--outside-address",
            metavar="ADDRESS/PREFIX",
            help=(
                "A free address in the outside network, to be used for NAT. Without it, the template "
                "'nat' uses the host's own address, and the other templates get an example."
            ),
        ),
    ] = None,
    next_hop: Annotated[
        str | None,
        typer.Option(
            "--next-hop",
            metavar="ADDRESS",
            help="The router of the outside network. Default: the next hop of the host's default route.",
        ),
    ] = None,
    force: Annotated[bool, typer.Option("--force", help="Overwrite existing files.")] = False,
    json: JsonOption = False,
) -> None:
    """Write a commented topology file to start from.

    The command proposes values from this host's devices and routes. You can run 'init' without root
    privileges and without a running daemon.

    If the uplink of the template 'nat' is a Linux bridge or a NIC with a DHCP or SLAAC address, the file
    selects the slower userspace datapath, so that the host keeps its addresses. The host then cannot reach
    the router's outside address.
    """
    to_stdout = str(file) == "-"
    if not to_stdout:
        init_files.check_target(file, force=force)
    topology_name = _default_name(file, template) if name is None else name
    host_addresses = parse_hosts(hosts or ())
    outside_ip, outside_prefix = parse_outside_address(outside_address)
    request = Request(
        template=template,
        name=topology_name,
        interface=interface,
        hosts=host_addresses,
        underlay=underlay,
        outside_address=outside_ip,
        outside_prefix=outside_prefix,
        next_hop=parse_address("--next-hop", next_hop),
    )
    # The template 'nat' lists no hosts, so it does not need this host's name.
    own_name = "" if template is Template.NAT else context.settings(ctx).host
    host_network = read_host_network()
    views = _cluster_hosts(ctx, request)
    cluster = {view.name: _parse_host_ip(view.address) for view in views}
    proposal = propose(request, host_network, own_name, cluster, _find_encryption_support(request, views))
    text = render(proposal, with_schema=not to_stdout)
    init_files.check_text(text)

    schema = None
    if not to_stdout:
        init_files.write_file(file, text, force=force)
        schema = file.with_name(SCHEMA_FILE)
        warning = init_files.write_schema(schema, force=force)
        if warning:
            warning_line(warning)
            schema = None
    if json:
        print_json(
            {
                "file": None if to_stdout else str(file),
                "schema": None if schema is None else str(schema),
                "name": request.name,
                "template": template.value,
                "checks": proposal.checks,
                "text": text,
            }
        )
    elif to_stdout:
        print_document(text)
        print_lines(_check_lines(proposal), err=True)
    else:
        print_lines(
            [*_summary_lines(proposal, file, schema), *_check_lines(proposal), *_next_steps(proposal, file)]
        )
        if guessed := guessed_hints(host_network):
            hints = adoption_hints(ctx)
            print_lines(["", *(guessed if hints is None else hints)])


def _default_name(file: Path, template: Template) -> str:
    if file.stem != DEFAULT_FILE.stem and is_name(file.stem):
        return file.stem
    return "local" if template is Template.NAT else "site"


def _find_encryption_support(request: Request, views: Sequence[HostView]) -> EncryptionSupport:
    if request.template is not Template.OVERLAY:
        return EncryptionSupport()
    hosts = {view.name: view.can_encrypt for view in views if view.can_encrypt is not None}
    return EncryptionSupport(hosts, here=has_module("openvswitch") and has_module("wireguard"))


def _cluster_hosts(ctx: typer.Context, request: Request) -> Sequence[HostView]:
    """Fetch the cluster's hosts if the topology template needs them. Return none if the request fails."""
    if request.template is Template.NAT or (request.hosts and request.template is Template.TRUNK):
        return ()
    daemon = context.daemon_at(ctx)
    try:
        with Client(daemon) as client:
            return client.hosts()
    except VswitchctlError as error:
        # Do not warn if the local daemon is not running, which is normal on a new installation.
        if not (isinstance(error, Unreachable) and isinstance(daemon, Path)):
            warning_line(f"cannot list the hosts of the cluster: {error.message}")
        return ()


def _parse_host_ip(endpoint: str) -> str:
    """Return the IP address in 'ADDRESS:PORT', or '' if it is unsuitable as a tunnel endpoint.

    DNS names, loopback addresses and wildcard addresses are unsuitable.
    """
    with suppress(ValueError):
        address = ip_address(urlsplit(f"//{endpoint}").hostname or "")
        if not address.is_loopback and not address.is_unspecified:
            return str(address)
    return ""


def _summary_lines(proposal: Proposal, file: Path, schema: Path | None) -> Iterator[str]:
    request = proposal.request
    uplink = proposal.uplink
    outside = proposal.outside
    yield f"Wrote {file} with the topology '{request.name}', from the template '{request.template}'."
    if proposal.hosts.addresses:
        yield f"  hosts:   {', '.join(proposal.hosts.addresses)}"
    for name, subnet in zip(network_names(request.template), proposal.subnets, strict=True):
        ipv6 = " and IPv6" if proposal.has_ipv6 else ""
        yield f"  network: {name}, {subnet}{ipv6}"
    if uplink is not None and outside is not None:
        note = " (the host also uses this device)" if uplink.shared else ""
        yield f"  uplink:  {uplink.device}{note}"
        yield f"  NAT:     {outside.address}, next hop {outside.next_hop}"
    if proposal.through_host:
        yield "  NAT:     behind the host's own address"
    if schema is not None:
        yield f"Your editor can use the schema {schema} to complete and check the topology file."


def _check_lines(proposal: Proposal) -> Iterator[str]:
    if proposal.checks:
        yield from ("", "Check these points, which are marked CHECK in the file:")
    for check in proposal.checks:
        yield from wrap(check, 100, initial_indent="  - ", subsequent_indent="    ", break_on_hyphens=False)


def _next_steps(proposal: Proposal, file: Path) -> Iterator[str]:
    path = shell_word(file)
    yield from ("", "Then run these commands as root:")
    yield "  vswitchctl up    # Skip this command if the daemon is already running."
    yield f"  vswitchctl plan {path}"
    if proposal.uplink is not None and proposal.uplink.shared:
        yield f"  vswitchctl apply {path} --confirm 60"
        yield f"  vswitchctl confirm {proposal.request.name}    # Otherwise the change is undone after 60 s."
    else:
        yield f"  vswitchctl apply {path}"
    yield f"  virt-install --network network={network_names(proposal.request.template)[0]} ..."
