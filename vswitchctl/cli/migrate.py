"""migrate: live or cold migration of a guest, with its network; evacuate: of all guests of a host."""

from __future__ import annotations

from enum import StrEnum
from typing import TYPE_CHECKING, Annotated

import typer

from vswitchctl.cli.common import context
from vswitchctl.cli.common.context import JsonOption
from vswitchctl.cli.common.interrupted_migration import ended_by_interrupt
from vswitchctl.cli.common.output import console, print_json, print_table, print_text

if TYPE_CHECKING:
    from rich.progress import Progress, TaskID

    from vswitchctl.model.vm_views import EvacuationProgress, MigrationProgress

MIB = 2**20


class LeftBehind(StrEnum):
    """`model.vm_views.Belonging`, which takes too long to import for the help."""

    TPM = "tpm"
    NVRAM = "nvram"
    DISKS = "disks"
    DEVICES = "devices"
    SECRETS = "secrets"
    CHECKPOINTS = "checkpoints"


Tunnelled = Annotated[
    bool, typer.Option("--tunnelled", help="Have memory go through both libvirts, encrypted as they are.")
]
Tls = Annotated[
    bool, typer.Option("--tls", help="Have QEMU encrypt its memory, by its hosts' own certificates.")
]
PostCopy = Annotated[
    bool, typer.Option("--post-copy", help="Let it run there after one pass, and fetch what is left.")
]
Bandwidth = Annotated[int | None, typer.Option(min=1, metavar="MIB", help="Maximum MiB a second.")]
Compressed = Annotated[bool, typer.Option("--compressed", help="Compress its memory.")]
Leave = Annotated[
    list[LeftBehind] | None,
    typer.Option("--leave", help="Go without it: what is on this host alone stays here; again for more."),
]


def migrate(
    ctx: typer.Context,
    domain: Annotated[str, typer.Argument(metavar="DOMAIN", help="A domain's name or UUID, or a namespace.")],
    to: Annotated[str, typer.Option("--to", metavar="HOST", help="The host it goes to.")],
    uri: Annotated[
        str | None,
        typer.Option("--uri", metavar="URI", help="That host's libvirt, where its daemon does not know."),
    ] = None,
    transfer: Annotated[
        str | None, typer.Option(metavar="URI", help="The way its memory takes, e.g. tcp://192.0.2.2.")
    ] = None,
    tunnelled: Tunnelled = False,
    tls: Tls = False,
    post_copy: PostCopy = False,
    bandwidth: Bandwidth = None,
    compressed: Compressed = False,
    leave: Leave = None,
    json: JsonOption = False,
) -> None:
    """Migrate a running VM to another host. Its ACLs, rate limits and connections move with it.

    One that does not run is migrated cold: it is defined there, and undefined here. Where it would be without
    its TPM's state, its disks or the like, it is refused, unless --leave names them. Ctrl-C aborts: it stays.
    Of a namespace that is 'movable' all goes but its processes.
    """
    from vswitchctl.model.vm_views import MigrationRequest

    request = MigrationRequest(
        to=to, uri=uri, transfer=transfer, tunnelled=tunnelled, tls=tls,
        post_copy=post_copy, bandwidth=bandwidth, compressed=compressed,
        leave=tuple(one.value for one in leave or ()),
    )  # fmt: skip
    with context.client(ctx) as client, context.client(ctx) as other, _bars() as bars:
        bar = bars.add_task(domain, total=None, said="")
        with ended_by_interrupt(lambda: other.send("DELETE", f"/vms/{context.part(domain)}/migration")):
            for last in client.migrate(domain, request):
                _show(bars, bar, last)
    if json:
        print_json(last)
    elif last.total:
        print_text(f"{domain} runs on {to}, after {last.seconds:.1f} s{_pause(last)}")
    else:
        print_text(f"{domain} is on {to}")
    for note in () if json else last.notes:
        print_text(note)
    if last.record is not None and not json:
        from vswitchctl.cli.migrations import along

        print_text(along(last.record))


def evacuate(
    ctx: typer.Context,
    host: Annotated[str, typer.Argument(metavar="HOST", help="The host that is to have no guests.")],
    to: Annotated[
        list[str] | None,
        typer.Option("--to", metavar="HOST", help="Where they go; again for more; without, all that can."),
    ] = None,
    parallel: Annotated[int, typer.Option(min=1, max=64, metavar="N", help="Guests at a time.")] = 2,
    tunnelled: Tunnelled = False,
    tls: Tls = False,
    post_copy: PostCopy = False,
    bandwidth: Bandwidth = None,
    compressed: Compressed = False,
    leave: Leave = None,
    json: JsonOption = False,
) -> None:
    """Migrate all VMs of a host to other hosts. After Ctrl-C, the remaining VMs stay on the host.

    The host's own daemon does it: call it there, or by --url. One that does not run and would be without its
    TPM's state, its disks or the like stays, unless --leave names them. Exits with 1 where one could not go.
    """
    from vswitchctl.model.vm_views import EvacuationRequest

    request = EvacuationRequest(
        to=tuple(to or ()), parallel=parallel, tunnelled=tunnelled, tls=tls,
        post_copy=post_copy, bandwidth=bandwidth, compressed=compressed,
        leave=tuple(one.value for one in leave or ()),
    )  # fmt: skip
    last: dict[str, EvacuationProgress] = {}
    with context.client(ctx, host) as client, context.client(ctx, host) as other, _bars() as bars:
        tasks: dict[str, TaskID] = {}
        with ended_by_interrupt(lambda: other.send("DELETE", "/evacuation")):
            for step in client.evacuate(request):
                last[step.guest] = step
                if step.guest not in tasks:
                    tasks[step.guest] = bars.add_task(step.guest, total=None, said="")
                _show(bars, tasks[step.guest], step)
    if json:
        print_json(tuple(last.values()))
    elif last:
        print_table(("GUEST", "TO", "RESULT"), ((one.guest, one.to, _result(one)) for one in last.values()))
    else:
        print_text(f"{host} has no guests")
    if any(one.phase != "done" for one in last.values()):
        raise typer.Exit(1)


def _result(one: EvacuationProgress) -> str:
    return one.error or "; ".join((f"{one.phase}, after {one.seconds:.1f} s{_pause(one)}", *one.notes))


def _pause(last: MigrationProgress) -> str:
    return "" if last.downtime_ms is None else f", of which it stood still for {last.downtime_ms} ms"


def _bars() -> Progress:
    """A row for each guest: how much of its memory is there, and what goes on."""
    from rich.progress import BarColumn, Progress, TextColumn, TimeElapsedColumn

    terminal = console(err=True)
    columns = (
        TextColumn("{task.description}", markup=False),
        BarColumn(),
        TextColumn("{task.fields[said]}", markup=False),
        TimeElapsedColumn(),
    )
    return Progress(*columns, console=terminal, transient=True, disable=not terminal.is_terminal)


def _show(bars: Progress, bar: TaskID, step: MigrationProgress) -> None:
    pause = "" if step.downtime_ms is None else f", {step.downtime_ms} ms pause"
    said = f"{step.phase}, {(step.total - step.remaining) / MIB:.0f} of {step.total / MIB:.0f} MiB{pause}"
    bars.update(
        bar, completed=step.total - step.remaining, total=step.total or None,
        said=said if step.total else step.phase,
    )  # fmt: skip
