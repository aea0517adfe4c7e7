"""The `lab` commands, which emulate all hosts of a topology on one computer and inject faults."""

import os
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated, Literal, get_args

import typer

from vswitchctl.cli.apply import TIMEOUT
from vswitchctl.cli.common.context import FileArgument, JsonOption, TimeoutOption
from vswitchctl.cli.common.output import console, note_line, print_json, print_table, print_text
from vswitchctl.cli.ui import PortOption, serve_lab_page
from vswitchctl.errors import ApplyError, NotFound, UserError
from vswitchctl.runtime.plurals import counted
lazy from vswitchctl.api_client.client import Client
lazy from vswitchctl.api_client.transport import YamlFile
lazy from vswitchctl.cli.common.document import read_document, read_yaml_file
lazy from vswitchctl.lab.lab import API_SOCKET, Lab, Report, labs
lazy from vswitchctl.lab.plan import LabPlan, plan_lab
lazy from vswitchctl.lab.run_in_host import run_inside
lazy from vswitchctl.lab.views import LabFault, LabView
lazy from vswitchctl.model.views.operations import OperationState
lazy from vswitchctl.model.views.topology import TopologyDocument

FaultName = Literal["link", "mgmt", "uplink", "host", "shutdown", "daemon", "ovs", "db", "libvirt"]

COLUMNS = ("LAB", "HOST", "PID", "DAEMON", "OVS", "DB", "LIBVIRT", "ADDRESS", "FAULTS")

group = typer.Typer(
    help="Emulate all hosts of a topology on this host, for tests.",
    no_args_is_help=True,
)

LabArgument = Annotated[
    str,
    typer.Argument(
        metavar="FILE|NAME", help="The name of the lab, or the topology file from which the lab was started."
    ),
]
HostArgument = Annotated[str, typer.Argument(metavar="HOST", help="The name of a host in the lab.")]


def register(app: typer.Typer) -> None:
    app.add_typer(group, name="lab")


@group.command()
def up(
    file: FileArgument,
    name: Annotated[
        str | None,
        typer.Option(
            "--name", metavar="NAME", help="The name of the lab. Default: the name of the topology."
        ),
    ] = None,
    libvirt: Annotated[
        bool,
        typer.Option(
            "--libvirt", help="Run libvirtd on each emulated host, so that VMs can migrate between the hosts."
        ),
    ] = False,
    timeout: TimeoutOption = TIMEOUT,
    json: JsonOption = False,
) -> None:
    """Emulate the hosts that a topology file declares, and apply the file.

    The command does not restart emulated hosts that are already running. If the command was interrupted, run
    it again to continue. If you have added a host to the file, run the command again to add that host to the
    lab.
    """
    _require_root()
    document = read_document(file)
    yaml_file = read_yaml_file(file)
    lab = Lab(name or document.topology.name)
    report = _create_reporter()

    def planned(running: LabPlan | None) -> LabPlan:
        source_file = str(file.resolve())
        return plan_lab(document.topology, lab.name, source_file, libvirt=libvirt, running=running)

    try:
        lab.up(planned, report)
        # Send the YAML text if there is one, so that the daemon can store it.
        _apply(lab, document.topology.name, yaml_file or document, timeout, report)
    except KeyboardInterrupt:
        note_line(
            "the lab is only partly started; repeat the command to continue, or delete the lab with: "
            f"vswitchctl lab down {lab.name}"
        )
        raise
    _print_labs([lab], json)


def _create_reporter() -> Report:
    terminal = console(err=True)
    return lambda host, step: terminal.print(f"{host}: {step}", soft_wrap=True)


def _require_root() -> None:
    if os.geteuid() != 0:
        raise UserError(
            "the lab commands need root, because a lab consists of Linux namespaces",
            "run the command with sudo",
        )


def _apply(
    lab: Lab, name: str, document: TopologyDocument | YamlFile, timeout: float, report: Report
) -> None:
    """Apply a topology in a lab of emulated hosts, and wait until every host has applied it.

    Raise ApplyError if the operation fails or times out.
    """
    first = lab.plan.hosts[0]
    report(first.name, "apply")
    with Client(lab.machine(first).path(API_SOCKET)) as client:
        operation = client.apply(document, name=name, wait=timeout)
    if operation.state is not OperationState.DONE:
        message = (
            "; ".join(operation.errors)
            or f"topology '{operation.topology}' is not in sync after {counted(timeout, 'second')}"
        )
        raise ApplyError(
            message,
            (
                f"to see the cause, run: vswitchctl lab exec {lab.name} {first.name} vswitchctl show "
                f"topology {operation.topology}"
            ),
        )


@group.command()
def down(lab: LabArgument, json: JsonOption = False) -> None:
    """Stop and delete a lab, in whatever state it is."""
    _require_root()
    selected_lab = _find_lab(lab)
    selected_lab.down()
    if json:
        print_json({"removed": selected_lab.name})


@group.command(
    name="exec", context_settings={"ignore_unknown_options": True, "allow_interspersed_args": False}
)
def execute(
    lab: LabArgument,
    host: HostArgument,
    command: Annotated[
        list[str], typer.Argument(metavar="COMMAND...", help="The command to run, followed by its arguments.")
    ],
) -> None:
    """Run a command on a host of the lab, and exit with the command's exit code."""
    # Strip a leading `--` separator from the command, because the Click parser leaves it in place.
    raise typer.Exit(_run_on_host(lab, host, command[1:] if command[0] == "--" else command, {}))


@group.command()
def shell(lab: LabArgument, host: HostArgument) -> None:
    """Open a shell on a host of the lab."""
    prompt = {"PS1": rf"\u@{host}:\w\$ "}
    raise typer.Exit(_run_on_host(lab, host, ["bash", "--norc"], prompt))


def _run_on_host(name: str, host: str, command: list[str], extra_environment: dict[str, str]) -> int:
    _require_root()
    machine, environment = _find_lab(name).inside(host)
    return run_inside(machine, command, {**environment, **extra_environment})


@group.command()
def ui(lab: LabArgument, port: PortOption = 0) -> None:
    """Open the web UI of a lab.

    The command prints a link to the lab's web UI. A lab has the same web UI as real hosts (see 'vswitchctl
    ui'). The command runs until you press Ctrl-C.
    """
    _require_root()
    serve_lab_page(_find_lab(lab), port)


@group.command("list", help="List the labs and their hosts. This command is the same as `lab status`.")
@group.command()
def status(
    lab: Annotated[
        str | None,
        typer.Argument(
            metavar="[FILE|NAME]",
            help=(
                "The name of the lab, or the topology file from which the lab was started. Default: all labs."
            ),
        ),
    ] = None,
    json: JsonOption = False,
) -> None:
    """List the hosts of a lab, with their process IDs and the injected faults.

    The command shows the process IDs as they appear outside the lab, on the computer that runs the lab. A
    program has a different process ID inside an emulated host. To get the process ID of a program inside an
    emulated host, run 'vswitchctl lab exec NAME HOST pidof PROGRAM'.
    """
    _require_root()
    _print_labs([_find_lab(lab)] if lab else list(labs()), json)


def _find_lab(name: str) -> Lab:
    """Find a lab by its name or by the topology file from which the lab was started."""
    all_labs = labs()
    for lab in all_labs:
        if lab.name == name:
            return lab
    file = str(Path(name).resolve())
    matches = [lab for lab in all_labs if lab.file == file]
    if len(matches) == 1:
        return matches[0]
    if matches:
        raise UserError(
            f"several labs were started from the file {name}",
            f"give the name of one lab: {', '.join(lab.name for lab in matches)}",
        )
    names = ", ".join(lab.name for lab in all_labs)
    raise NotFound(
        f"there is no lab '{name}'",
        f"choose from {names}" if names else "to start a lab, run: vswitchctl lab up FILE",
    )


@group.command()
def fail(
    lab: LabArgument,
    what: Annotated[
        FaultName,
        typer.Argument(
            metavar="FAULT", help=f"The kind of fault to inject: {', '.join(get_args(FaultName))}."
        ),
    ],
    host: HostArgument,
    other: Annotated[
        str | None,
        typer.Argument(
            metavar="[HOST]",
            help=(
                "The name of a second host. Only the traffic between the two hosts is then dropped. "
                "This argument is valid only if the simulated fault is 'link' or 'mgmt'."
            ),
        ),
    ] = None,
    json: JsonOption = False,
) -> None:
    """Inject a fault into a lab.

    If you choose the fault type 'link', the command disconnects the host from the data network. The data
    network carries the endpoints' traffic between hosts. If you specify two hosts with the fault type 'link',
    the lab drops only the traffic between those two hosts.

    If you choose the fault type 'mgmt', the command disconnects the host from the management network. The
    databases and the daemons communicate over the management network. If you specify two hosts with the fault
    type 'mgmt', the lab drops only the management traffic between those two hosts.

    If you choose the fault type 'uplink', the command disconnects the host from the physical LANs.

    If you choose the fault type 'host', the command simulates a power failure, which stops everything on the
    host at once. With 'shutdown', the host first hands over its gateways, as it does at an orderly shutdown.

    If you choose the fault type 'daemon', the command kills the host's vswitchctl daemon with SIGKILL. To
    kill ovs-vswitchd, choose the fault type 'ovs'. To kill the server of the intent database, choose the
    fault type 'db'. To kill libvirtd, choose the fault type 'libvirt'. A running daemon restarts its database
    automatically.
    """
    _require_root()
    if other is not None and (what not in ("link", "mgmt") or other == host):
        raise UserError(
            (
                "only the fault types 'link' and 'mgmt' accept a second host argument, and the two "
                "hosts must be different"
            ),
            "see vswitchctl lab fail --help",
        )
    selected_lab = _find_lab(lab)
    if what == "shutdown":
        selected_lab.shut_down(host)
    else:
        selected_lab.fail(LabFault(kind=what, hosts=(host,) if other is None else (host, other)))
    if json:
        _print_labs([selected_lab], json)


@group.command()
def heal(
    lab: LabArgument,
    host: Annotated[
        str | None,
        typer.Argument(
            metavar="[HOST]",
            help="Repair only this host, its programs and its cables. Faults between two hosts remain.",
        ),
    ] = None,
    json: JsonOption = False,
) -> None:
    """Repair the injected faults of all hosts, or of one host.

    If you stopped hosts or daemons by injecting faults, the 'lab heal' command restarts them. The restarted
    hosts and daemons keep their stored state.
    """
    _require_root()
    selected_lab = _find_lab(lab)
    if host is None:
        selected_lab.heal(_create_reporter())
    else:
        selected_lab.heal_host(host, _create_reporter())
    _print_labs([selected_lab], json)


def _print_labs(labs: list[Lab], json: bool) -> None:
    views = [lab.view() for lab in labs]
    if json:
        print_json(views)
    elif not views:
        print_text("there are no labs; to start a lab, run: vswitchctl lab up FILE")
    else:
        print_table(COLUMNS, (row for view in views for row in _host_rows(view)))


def _host_rows(view: LabView) -> Iterator[tuple[str, ...]]:
    if view.unknown:
        # `unknown` fills the last column, FAULTS, and the columns about a host get a dash.
        yield (view.name, *("-" for _ in COLUMNS[1:-1]), view.unknown)
    for host in view.hosts:
        pids = (
            "-" if pid is None else str(pid)
            for pid in (host.pid, host.daemon, host.ovs, host.db, host.libvirt)
        )
        faults = ", ".join(
            _format_fault(fault, host.name) for fault in view.faults if host.name in fault.hosts
        )
        yield view.name, host.name, *pids, host.address, faults


def _format_fault(fault: LabFault, host: str) -> str:
    peers = [name for name in fault.hosts if name != host]
    return f"{fault.kind} to {peers[0]}" if peers else fault.kind
