"""The `adopt` command, which moves the running VMs of a libvirt network or a Linux bridge to our switch."""

from pathlib import Path
from typing import Annotated

import typer

from vswitchctl.cli import init_files
from vswitchctl.cli.apply import TIMEOUT, confirm, finish
from vswitchctl.cli.apply_faults import print_faults
from vswitchctl.cli.common import context
from vswitchctl.cli.common.context import AcceptOption, JsonOption, TimeoutOption, YesOption
from vswitchctl.cli.common.document import plan_file
from vswitchctl.cli.common.output import print_lines
from vswitchctl.cli.plan import VerboseOption
lazy from vswitchctl.api_client.client import Client
lazy from vswitchctl.model.entity_id import Section
lazy from vswitchctl.model.views.health import Health, HealthView
lazy from vswitchctl.model.views.ping import PingPair, PingRequest
lazy from vswitchctl.model.views.topology_file import StarterView
lazy from vswitchctl.model.views.vms import VmView


def adopt(
    ctx: typer.Context,
    name: Annotated[
        str, typer.Argument(metavar="NAME", help="A libvirt network such as default, or a Linux bridge.")
    ],
    output: Annotated[
        Path | None,
        typer.Option("--output", "-o", metavar="FILE", help="The file to write. Default: NAME.yaml."),
    ] = None,
    keep_nat: Annotated[
        bool, typer.Option("--keep-nat", help="This has no effect, because libvirt always keeps its NAT.")
    ] = False,
    force: Annotated[bool, typer.Option("--force", help="Overwrite an existing file.")] = False,
    yes: YesOption = False,
    accept: AcceptOption = None,
    timeout: TimeoutOption = TIMEOUT,
    verbose: VerboseOption = False,
    json: JsonOption = False,
) -> None:
    """Move the running VMs of a libvirt network or a Linux bridge to Open vSwitch.

    The command writes a topology file, shows the plan, asks, applies it, and checks that each VM answers.
    libvirt keeps its DHCP, DNS and NAT, and 'destroy' gives the VMs back.
    """
    with context.client(ctx) as client:
        proposal = client.one("GET", "/vms:adoption", StarterView, name=name)
        file = output or Path(Path(proposal.file).name)
        if not (file.is_file() and file.read_bytes() == proposal.text.encode()):
            init_files.check_target(file, force=force)
            init_files.write_file(file, proposal.text, force=force)
        print_lines([f"Wrote {file}, which you can edit and apply like any topology file."], err=json)
        print_lines([f"note: {note}" for note in proposal.checks], err=json)
        document, plan = plan_file(client, file, verbose=verbose)
        accepted = confirm(plan, f"Adopt '{name}'?", yes, json, verbose, document, accept)
        operation = client.apply(
            document, name=plan.topology, expected_generation=plan.generation, accept=accepted
        )
        finish(client, operation, timeout, json, plan)
        all_answer = _check_vms(client, plan.topology, err=json)
        print_faults(client, plan.topology, plan.generation, operation.generation)
    print_lines([f"To give the VMs back, run: vswitchctl destroy {plan.topology}"], err=json)
    if not all_answer:
        raise typer.Exit(1)


def _check_vms(client: Client, topology: str, *, err: bool) -> bool:
    """Print what the probes of the VMs have found, and return whether none has a fault."""
    nics = [nic for vm in client.list("/vms", VmView) for nic in vm.nics if nic.topology == topology]
    addressed = {Section.INTERFACES.name_of(nic.entity) for nic in nics if nic.addresses}
    reports = [
        one for one in client.list("/health", HealthView, kind="vm-interface") if one.topology == topology
    ]
    # The health check asks each guest directly with ARP, so only a ping shows that the new path works too.
    names = [report.name for report in reports if report.health == Health.OK and report.name in addressed]
    pairs = tuple(PingPair(source=f"{topology}/host", to=f"{topology}/{name}") for name in names)
    results = client.ping(PingRequest(pairs=pairs, count=1)).results if pairs else ()
    replying = {result.to for result in results if result.status == "ok"}
    for report in reports:
        if report.health != Health.OK:
            words = f"is {report.health}: {report.reason}"
        elif report.name not in addressed:
            words = "is plugged, but was not checked, because its address is unknown"
        elif report.name in replying:
            words = "answers"
        else:
            words = "replies to ARP, but not to a ping from the host, which its firewall may drop"
        print_lines([f"  {report.name} {words}"], err=err)
    return not any(report.is_fault for report in reports)
