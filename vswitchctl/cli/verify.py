"""The `verify` command, which checks reachability with Open vSwitch traces and optionally real packets."""

from collections.abc import Sequence
from typing import Annotated

import typer

from vswitchctl.api_client.endpoint_lookup import match_interfaces
from vswitchctl.cli.common import context
from vswitchctl.cli.common.context import JsonOption
from vswitchctl.cli.common.output import error_line, print_json, progress, warning_line
from vswitchctl.errors import UserError
from vswitchctl.model.views.flow_query import DEFAULT_TRACE_LIMIT
from vswitchctl.runtime.plurals import counted
lazy from vswitchctl.api_client.client import Client
lazy from vswitchctl.cli.plan_text import first_lines
lazy from vswitchctl.cli.verify_probe import probe_differences
lazy from vswitchctl.cli.verify_text import blocked_line, difference_line, print_view
lazy from vswitchctl.cli.verify_vms import add_vm_probes, list_cases
lazy from vswitchctl.diagnostics.verification.expectations import Expectations
lazy from vswitchctl.model.views.doctor import FindingView
lazy from vswitchctl.model.views.objects import InterfaceView
lazy from vswitchctl.model.views.verify import VerifyRequest, VerifyView

MAX_DIFFERENCES = 40

ENDPOINTS_HELP = (
    "Give the name of an endpoint, a node, a network or a tenant. You can specify a VM in the form "
    "NETWORK/DOMAIN."
)


def verify(
    ctx: typer.Context,
    name: Annotated[str, typer.Argument(metavar="NAME", help="The name of an applied topology.")],
    source: Annotated[
        str | None,
        typer.Option(
            "--from",
            metavar="ENDPOINTS",
            help=f"Check only the traffic from these endpoints. {ENDPOINTS_HELP}",
        ),
    ] = None,
    to: Annotated[
        str | None,
        typer.Option(
            "--to", metavar="ENDPOINTS", help=f"Check only the traffic to these endpoints. {ENDPOINTS_HELP}"
        ),
    ] = None,
    probe: Annotated[
        bool,
        typer.Option(
            "--probe", help="Also send real packets from inside the namespaces. This option needs root."
        ),
    ] = False,
    vms: Annotated[bool, typer.Option("--vms", help="With --probe, also probe from and to VMs.")] = False,
    limit: Annotated[
        int,
        typer.Option(
            min=1,
            help=(
                "The maximum number of packets to trace. The switches run at most "
                "6 times as many traces. If a complete check would need more, the command "
                "traces a sample and says what it has left out."
            ),
        ),
    ] = DEFAULT_TRACE_LIMIT,
    verbose: Annotated[
        bool, typer.Option("--verbose", "-v", help="Explain the usual assumptions too.")
    ] = False,
    json: JsonOption = False,
) -> None:
    """Prove that the installed flows match the topology.

    The command checks the reachability of every pair of endpoints, and the isolation of every tenant. It also
    checks that no endpoint can reach a host's IP stack, and lists the assumptions that it had to make.

    The exit code is 1 if the flows differ from the topology, if an entry of its 'expect' section does not
    hold, if a host's IP stack is not protected, or if a fault blocks allowed traffic. It is also 1 if the
    result is not proven, because a host cannot be queried or a bridge has flows or groups of another program
    or of a third-party app.
    """
    if vms and not probe:
        raise UserError("--vms works only together with --probe", "add --probe")
    request = VerifyRequest(topology=name, source=source, to=to, limit=limit)
    with context.client(ctx) as client:
        view = _run_verification(client, request)
        if probe:
            view = _add_probe_results(ctx, client, view, request, vms)
        mirror_lines = _mirror_lines(client, view) if view.mirror_ports else []
    if json:
        print_json(view)
    else:
        print_view(view, verbose=verbose)
    if view.status != "in-sync":
        warning_line(
            f"topology {view.topology} has the status {view.status}, so the differences may come from a "
            "change that is still in progress"
        )
    protection_lines = [
        (
            f"a security measure for {protection.entity} is missing or faulty on host "
            f"'{protection.host}': {protection.reason}. {protection.remedy}"
        )
        for protection in view.protections.failed
    ]
    errors = first_lines(list(map(difference_line, view.differences)), MAX_DIFFERENCES, "difference")
    errors += [
        f"the assertion '{assertion.text}' does not hold: {assertion.reason}; {assertion.remedy}"
        for assertion in view.assertions
        if assertion.status != "holds"
    ]
    errors += mirror_lines
    errors += first_lines(list(map(blocked_line, view.blocked)), MAX_DIFFERENCES, "fault")
    errors += first_lines(protection_lines, MAX_DIFFERENCES, "faulty protection")
    for line in errors:
        error_line(line)
    if not view.holds:
        raise typer.Exit(1)


def _run_verification(client: Client, request: VerifyRequest) -> VerifyView:
    """Run the verification and return its result. On a terminal, show the progress in the meantime."""
    view = None
    with progress("choosing the packets") as step:
        for report in client.verify(request):
            view = report.result
            if report.total:
                traces = counted(report.traces, "trace")
                step.text = f"checked {report.done} of {report.total} packets with {traces}"
    assert view is not None  # noqa: S101  # The client raises an error if no result arrives.
    return view


def _mirror_lines(client: Client, view: VerifyView) -> list[str]:
    """Return an error message for each port mirror that another program set up on the topology.

    The messages come from `vswitchctl doctor`, because a packet trace shows only the mirror's output port.
    """
    return [
        f"{finding.found}. {finding.remedy}"
        for finding in client.list("/doctor", FindingView)
        if finding.check == "mirrors" and finding.topology == view.topology
    ]


def _add_probe_results(
    ctx: typer.Context, client: Client, view: VerifyView, request: VerifyRequest, vms: bool
) -> VerifyView:
    # The document lacks the VMs that join a network by name.
    matrix = Expectations(client.topology(view.topology).document)
    with client.tolerating_missing_hosts():
        interfaces = client.list("/interfaces", InterfaceView, topology=view.topology)
    sources, targets = (
        _select(client, view.topology, interfaces, text) for text in (request.source, request.to)
    )
    declared = [[end for end in matrix.endpoints if end in chosen] for chosen in (sources, targets)]
    with progress("sending the probes"):
        probe, differences = probe_differences(matrix, declared[0], declared[1], request.limit)
        view = view.model_copy(update={"probe": probe, "differences": (*view.differences, *differences)})
        if not vms:
            return view
        all_vms = {one.name for one in interfaces if one.kind in ("vm", "wireguard")}
        cases = list(list_cases(view, sources, targets, all_vms))
        selected_vms = all_vms & (targets if request.to else sources)
        return add_vm_probes(lambda: context.client(ctx), view, cases, selected_vms, probe)


def _select(client: Client, topology: str, interfaces: Sequence[InterfaceView], text: str | None) -> set[str]:
    """Return the interfaces that --from or --to names, with the precedence that the daemon uses."""
    chosen = interfaces if text is None else match_interfaces(client, text, topology)
    chosen = chosen or [one for one in interfaces if one.network == text]
    chosen = chosen or [one for one in interfaces if one.tenant == text]
    return {one.name for one in chosen}
