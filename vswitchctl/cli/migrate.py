"""The `migrate` and `evacuate` commands, which migrate one VM or all VMs of a host."""

from enum import StrEnum
from typing import Annotated

import typer

from vswitchctl.api_client.client import quote_name
from vswitchctl.cli.common import context
from vswitchctl.cli.common.context import JsonOption
from vswitchctl.cli.common.interrupted_migration import ended_by_interrupt
from vswitchctl.cli.common.output import note_line, print_json, print_table, print_text
from vswitchctl.cli.maintenance import read_report
from vswitchctl.cli.migration_progress import show_progress
from vswitchctl.errors import VswitchctlError
lazy from vswitchctl.cli.migrations import along
lazy from vswitchctl.model.views.inventory import HostView
lazy from vswitchctl.model.views.vms import (
    EvacuationProgress,
    EvacuationRequest,
    MigrationProgress,
    MigrationRequest,
)


class LeftBehind(StrEnum):
    """The resources that a migrating VM may leave behind (`--leave`), such as its TPM state.

    This enum duplicates `model.views.vms.Belonging` to avoid a slow import.
    """

    TPM = "tpm"
    NVRAM = "nvram"
    DISKS = "disks"
    DEVICES = "devices"
    SECRETS = "secrets"
    CHECKPOINTS = "checkpoints"


Tunnelled = Annotated[
    bool,
    typer.Option(
        "--tunnelled",
        help=(
            "Send the VM's memory through the connection between the two libvirt daemons. This is the "
            "default if that connection is encrypted, and no other option needs a direct connection."
        ),
    ),
]
Tls = Annotated[
    bool,
    typer.Option(
        "--tls",
        help=(
            "Let QEMU send the memory and the disks directly, and encrypt them with its own certificates. "
            "This is the default where a tunnel is impossible, as with --copy-disks or --post-copy."
        ),
    ),
]
Plain = Annotated[
    bool,
    typer.Option("--plain", help="Allow the VM's memory and disks to cross the network unencrypted."),
]
PostCopy = Annotated[
    bool,
    typer.Option(
        "--post-copy",
        help=(
            "Resume the VM on the destination host after one pass over its memory, and fetch the remaining "
            "memory afterwards."
        ),
    ),
]
Bandwidth = Annotated[
    int | None,
    typer.Option(min=1, metavar="MIB", help="The maximum rate of the memory transfer, in MiB per second."),
]
Compressed = Annotated[
    bool, typer.Option("--compressed", help="Compress the VM's memory during the transfer.")
]
CopyDisks = Annotated[
    bool,
    typer.Option(
        "--copy-disks",
        help=(
            "Copy the writable disks of a running VM that are not on shared storage. The original files stay "
            "on the source host. If the migration fails and the VM keeps running there, the files that were "
            "created on the destination host are deleted."
        ),
    ),
]
OverwriteDisks = Annotated[
    bool,
    typer.Option(
        "--overwrite-disks",
        help="Allow --copy-disks to overwrite files on the destination host that no other VM uses.",
    ),
]
Leave = Annotated[
    list[LeftBehind] | None,
    typer.Option(
        "--leave",
        help=(
            "Allow the VM to migrate even if a resource of this kind cannot move with the VM. The "
            "resource stays on the source host. You can repeat this option."
        ),
    ),
]
AutoConverge = Annotated[
    bool,
    typer.Option(
        "--auto-converge",
        help="Slow the VM down if it changes its memory faster than the migration can copy it.",
    ),
]
TimeLimit = Annotated[
    int | None,
    typer.Option(
        min=1,
        max=2**31 - 1,
        metavar="SECONDS",
        help=(
            "Abort the migration of a VM after this time, unless post-copy has begun. The VM then stays on "
            "the source host. Default: no limit."
        ),
    ),
]
SkipPortCheck = Annotated[
    bool,
    typer.Option(
        "--skip-port-check",
        help=(
            "Do not test the ports of the destination host first. Use this option if the hosts have "
            "different migration ports in qemu.conf."
        ),
    ),
]
Force = Annotated[
    bool,
    typer.Option(
        "--force",
        help=(
            "Migrate even to a host that is in maintenance or does not reply, that only an unconfirmed "
            "change has added, or on which the VM would lose a network, or if that lowers the MTU of running "
            "VMs."
        ),
    ),
]


def migrate(
    ctx: typer.Context,
    domain: Annotated[
        str,
        typer.Argument(
            metavar="DOMAIN", help="The name or UUID of a VM, or the name of a movable namespace."
        ),
    ],
    to: Annotated[str, typer.Option("--to", metavar="HOST", help="The name of the destination host.")],
    source: Annotated[
        str | None,
        typer.Option(
            "--from", metavar="HOST", help="The name of the source host. Default: the host of the VM."
        ),
    ] = None,
    uri: Annotated[
        str | None,
        typer.Option(
            "--uri",
            metavar="URI",
            help=(
                "The libvirt URI of the destination host. Default: the URI that the daemon of the "
                "destination host reports."
            ),
        ),
    ] = None,
    transfer: Annotated[
        str | None,
        typer.Option(
            metavar="URI", help="The URI to which the VM's memory is sent, such as tcp://192.0.2.2."
        ),
    ] = None,
    tunnelled: Tunnelled = False,
    tls: Tls = False,
    plain: Plain = False,
    post_copy: PostCopy = False,
    bandwidth: Bandwidth = None,
    compressed: Compressed = False,
    copy_disks: CopyDisks = False,
    overwrite_disks: OverwriteDisks = False,
    leave: Leave = None,
    auto_converge: AutoConverge = False,
    time_limit: TimeLimit = None,
    skip_port_check: SkipPortCheck = False,
    force: Force = False,
    json: JsonOption = False,
) -> None:
    """Migrate a VM to another host.

    Run the command on the host of the VM, or on any member of the database cluster.

    A running VM is migrated live, and its memory and disks are encrypted on the way. Its ACLs, rate limits
    and open connections move with it. If you press Ctrl-C, the migration is aborted and the VM stays on the
    source host.

    A VM that is not running is migrated cold: the VM is defined on the destination host and undefined on the
    source host.

    The command refuses a migration if the VM would lose its TPM state, UEFI variables, local disks,
    passed-through devices, secrets or checkpoints. Use the --leave option to allow a migration that leaves
    some of a VM's resources on the source host. For example, '--leave tpm' migrates the VM and leaves its TPM
    state on the source host.

    You can also migrate a network namespace that has 'movable: true' in the topology file. The namespace's
    interfaces, ACLs, rate limits and conntrack entries move to the destination host. Its processes stay
    behind, and lose their network and their connections.
    """
    request = MigrationRequest(
        to=to,
        uri=uri,
        transfer=transfer,
        tunnelled=tunnelled,
        tls=tls,
        plain=plain,
        post_copy=post_copy,
        bandwidth=bandwidth,
        compressed=compressed,
        copy_disks=copy_disks,
        overwrite_disks=overwrite_disks,
        leave=tuple(resource.value for resource in leave or ()),
        auto_converge=auto_converge,
        time_limit=time_limit,
        skip_port_check=skip_port_check,
        force=force,
    )
    with (
        context.client(ctx, source) as client,
        context.client(ctx, source) as abort_client,
        show_progress(json=json) as display,
    ):
        display.add(domain, "preparing")
        with ended_by_interrupt(lambda: abort_client.send("DELETE", f"/vms/{quote_name(domain)}/migration")):
            for progress in client.migrate(domain, request):
                display.show(domain, progress)
    if json:
        print_json(progress)
        return
    has_copied_memory = bool(progress.total)
    if has_copied_memory:
        print_text(f"{domain} now runs on host {to}; the migration took {_format_duration(progress)}")
    else:
        print_text(f"{domain} is now on host {to}")
    for note in progress.notes:
        print_text(note)
    if progress.record is not None:
        connections_summary = along(progress.record)
        print_text(connections_summary)


def evacuate(
    ctx: typer.Context,
    host: Annotated[
        str, typer.Argument(metavar="HOST", help="The host whose VMs are migrated to other hosts.")
    ],
    to: Annotated[
        list[str] | None,
        typer.Option(
            "--to",
            metavar="HOST",
            help=(
                "A destination host. You can repeat this option. Default: all hosts that have a bridge for "
                "the VM. A host is skipped if it is in maintenance, or if the VM would lose a network there."
            ),
        ),
    ] = None,
    parallel: Annotated[
        int, typer.Option(min=1, max=64, metavar="N", help="The number of VMs to migrate at the same time.")
    ] = 2,
    tunnelled: Tunnelled = False,
    tls: Tls = False,
    plain: Plain = False,
    post_copy: PostCopy = False,
    bandwidth: Bandwidth = None,
    compressed: Compressed = False,
    copy_disks: CopyDisks = False,
    overwrite_disks: OverwriteDisks = False,
    leave: Leave = None,
    auto_converge: AutoConverge = False,
    time_limit: TimeLimit = None,
    skip_port_check: SkipPortCheck = False,
    force: Force = False,
    json: JsonOption = False,
) -> None:
    """Migrate all VMs of a host to other hosts.

    The daemon of the source host performs the migrations. Run the command on the source host, or on any
    member of the database cluster. If you press Ctrl-C, the remaining VMs stay on the host.

    The command does not migrate a VM if the migration would leave any of these resources behind: TPM state,
    UEFI variables, local disks, passed-through devices, secrets or checkpoints. Use the --leave option to
    allow a migration that leaves some of a VM's resources on the source host. For example, '--leave tpm'
    migrates the VMs and leaves their TPM state on the source host.

    The exit code is 1 if a VM could not be migrated.
    """
    request = EvacuationRequest(
        parallel=parallel,
        tunnelled=tunnelled,
        tls=tls,
        plain=plain,
        post_copy=post_copy,
        bandwidth=bandwidth,
        compressed=compressed,
        copy_disks=copy_disks,
        overwrite_disks=overwrite_disks,
        leave=tuple(resource.value for resource in leave or ()),
        auto_converge=auto_converge,
        time_limit=time_limit,
        skip_port_check=skip_port_check,
        force=force,
    )
    # The request above leaves `to` unset, because the daemon refuses an empty list.
    if to:
        migration_options = request.way()
        request = EvacuationRequest(to=tuple(to), parallel=parallel, **migration_options)
    results: dict[str, EvacuationProgress] = {}
    with (
        context.client(ctx, host) as client,
        context.client(ctx, host) as abort_client,
        show_progress(json=json) as display,
        ended_by_interrupt(lambda: abort_client.send("DELETE", "/evacuation")),
    ):
        for step in client.evacuate(request):
            results[step.guest] = step
            display.show(step.guest, step)
    if json:
        print_json(tuple(results.values()))
    elif results:
        print_table(
            ("VM", "TO", "RESULT"),
            ((result.guest, result.to, _format_result(result)) for result in results.values()),
        )
    else:
        print_text(f"host {host} has no VMs")
    if not json:
        _note_remaining_work(ctx, host)
    if any(result.phase != "done" for result in results.values()):
        raise typer.Exit(1)


def _note_remaining_work(ctx: typer.Context, host: str) -> None:
    """Name the maintenance command, unless the host is known to have no work apart from its VMs."""
    try:
        with context.client(ctx) as client:
            # The name "." stands for the host of the connected daemon, so look up its real name.
            name = client.list("/hosts", HostView, host=host)[0].name if host == "." else host
            view = read_report(client, name)
    except VswitchctlError as error:
        note_line(f"cannot check whether host {host} has other work, such as gateways: {error.message}")
        return
    work = [
        dependency.reason for dependency in view.dependencies if dependency.kind not in ("vms", "namespaces")
    ]
    if work:
        note_line(
            f"{'; '.join(work)}. Before you switch it off, run: vswitchctl cluster maintenance {view.name}"
        )


def _format_result(result: EvacuationProgress) -> str:
    if result.error:
        return result.error
    outcome = f"{result.phase}, after {_format_duration(result)}"
    return "; ".join((outcome, *result.notes))


def _format_duration(last: MigrationProgress) -> str:
    if last.downtime_ms is None:
        return f"{last.seconds:.1f} s"
    return f"{last.seconds:.1f} s (VM downtime: {last.downtime_ms} ms)"
