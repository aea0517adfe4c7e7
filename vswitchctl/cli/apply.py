"""The `apply` and `destroy` commands.

Both commands show the plan, ask for confirmation, start the operation and wait for the operation to finish.
"""

import sys
from collections.abc import Iterator
from typing import Annotated

import typer
lazy from pydantic_core import to_jsonable_python
lazy from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeElapsedColumn

from vswitchctl.api_client.client import lost_progress
from vswitchctl.cli.apply_faults import print_faults
from vswitchctl.cli.common import complete, context
from vswitchctl.cli.common.absence import describe_absence
from vswitchctl.cli.common.context import (
    AcceptOption,
    FileArgument,
    JsonOption,
    TimeoutOption,
    WaitOption,
    YesOption,
)
from vswitchctl.cli.common.document import plan_file
from vswitchctl.cli.common.output import (
    ask_yes_or_no,
    can_ask,
    console,
    error_line,
    is_plain,
    print_json,
    print_text,
)
from vswitchctl.cli.confirm import ask_to_confirm
from vswitchctl.cli.plan import VerboseOption, accept_harms, show_plan
from vswitchctl.cli.undone_text import needs_overwrite, print_undone
from vswitchctl.errors import RetryableError, Unreachable, UserError
from vswitchctl.runtime.plurals import counted
from vswitchctl.runtime.time_scale import scaled
lazy from vswitchctl.api_client.client import Client
lazy from vswitchctl.model.views.operations import OperationView
lazy from vswitchctl.model.views.plan import PlanView

TIMEOUT = scaled(300.0)
"""The default timeout for a topology change, in seconds.

The timeout keeps scripts from hanging, but is ample even for creating 1,000 network namespaces.
"""

MAX_STEP_WIDTH = 30
"""The maximum width of the progress bar's label, chosen so that the bar fits in an 80-column terminal."""


def register(app: typer.Typer) -> None:
    app.command()(apply)
    app.command()(destroy)


def apply(
    ctx: typer.Context,
    file: FileArgument,
    wait: WaitOption = True,
    yes: YesOption = False,
    timeout: TimeoutOption = TIMEOUT,
    within: Annotated[
        int | None,
        typer.Option(
            "--confirm",
            metavar="SECONDS",
            min=1,
            max=86400,
            help=(
                "Roll the change back after this many seconds, unless you confirm the change with "
                "'vswitchctl confirm'."
            ),
        ),
    ] = None,
    overwrite: Annotated[
        bool,
        typer.Option(
            "--overwrite",
            help=(
                "Apply the file even if it undoes what the web UI, the API or a command such as 'acl add' "
                "or 'rollback' has changed since a file was last applied."
            ),
        ),
    ] = False,
    accept: AcceptOption = None,
    verbose: VerboseOption = False,
    json: JsonOption = False,
) -> None:
    """Make the hosts match a topology file.

    The command shows the plan, and asks for confirmation before it changes anything. Without a terminal, it
    needs --yes if the change affects a device or a flow, or alters or removes an assertion.
    """
    with context.client(ctx) as client:
        document, plan = plan_file(client, file, verbose=verbose)
        print_undone(plan, err=json)
        undoes_edits = needs_overwrite(plan)
        if undoes_edits and not overwrite:
            raise UserError(
                "nothing was applied, because the file would undo changes that were made by other means",
                "to undo them, add --overwrite",
            )
        accepted = confirm(plan, f"Apply '{plan.topology}'?", yes, json, verbose, document, accept)
        operation = client.apply(
            document,
            name=plan.topology,
            expected_generation=plan.generation,
            confirm=within,
            file=file,
            overwrite=undoes_edits,
            accept=accepted,
        )
        finish(client, operation, timeout if wait else None, json, plan)
        if wait:
            # Flush stdout first, so that the warnings on stderr come last if both streams go to one file.
            sys.stdout.flush()
            print_faults(client, plan.topology, plan.generation, operation.generation)
        if within is not None:
            ask_to_confirm(client, operation, json)


def destroy(
    ctx: typer.Context,
    name: Annotated[
        str,
        typer.Argument(
            metavar="NAME", help="The name of an applied topology.", autocompletion=complete.topologies
        ),
    ],
    wait: WaitOption = True,
    yes: YesOption = False,
    timeout: TimeoutOption = TIMEOUT,
    verbose: VerboseOption = False,
    json: JsonOption = False,
) -> None:
    """Delete a topology and everything that was created for it.

    The command shows the plan, and asks for confirmation before it deletes anything.
    """
    with context.client(ctx) as client:
        plan = client.plan_destroy(name)
        confirm(plan, f"Destroy '{name}'?", yes, json, verbose)
        operation = client.destroy(name, expected_generation=plan.generation)
        finish(client, operation, timeout if wait else None, json, plan)


def confirm(
    plan: PlanView,
    question: str,
    yes: bool,
    json: bool,
    verbose: bool = False,
    document: object = None,
    accept: list[str] | None = None,
) -> list[str]:
    """Show the planned changes, ask for confirmation unless --yes is given, and return the accepted harms.

    When applying the changes, the caller must check that the topology was not edited during the prompt.
    """
    show_plan(plan, err=json, verbose=verbose, document=document)
    accepted = accept_harms(plan, accept)
    _ask(plan, question, yes)
    return accepted


def _ask(plan: PlanView, question: str, yes: bool) -> None:
    declared_changes = () if plan.declared is None else plan.declared.changes
    changes_hosts = bool(plan.changes or plan.flows)
    if yes or not (changes_hosts or declared_changes):
        return
    if not can_ask():
        loses_assertion = any(
            change.kind == "assertion" and change.action != "add" for change in declared_changes
        )
        # A script needs no --yes for a change that touches no host and weakens no assertion.
        if not changes_hosts and not loses_assertion:
            return
        raise UserError("cannot ask for confirmation: standard input is not a terminal", "add --yes")
    if not ask_yes_or_no(question):
        raise UserError("nothing was changed")


def finish(
    client: Client,
    operation: OperationView,
    timeout: float | None,
    json: bool,
    plan: PlanView | None = None,
) -> None:
    """Wait for a topology change to finish, and print its result.

    If `timeout` is None, print the current state without waiting.
    """
    latest = operation if timeout is None else _wait_for_operation(client, operation, timeout)
    if json:
        _print_operation(latest, plan)
    elif latest.state == "done":
        print_text(_format_success(latest))
    elif latest.state == "running":
        print_text(
            f"{latest.topology}: the {latest.kind} operation has started (operation ID: {latest.id}); to see "
            f"the progress, run: vswitchctl show topology {latest.topology}"
        )
    for error in latest.errors:
        error_line(error)
    if latest.state == "failed":
        if not latest.errors:
            error_line(
                f"the {latest.kind} operation on topology '{latest.topology}' failed; to see the cause, "
                f"run: vswitchctl show topology {latest.topology}"
            )
        raise typer.Exit(1)


def _print_operation(operation: OperationView, plan: PlanView | None) -> None:
    """Print an operation as JSON, with the interruptions of its plan if there are any."""
    interruptions = () if plan is None else plan.interruptions
    if not interruptions:
        print_json(operation)
        return
    print_json({**to_jsonable_python(operation), "interruptions": to_jsonable_python(interruptions)})


def _format_success(operation: OperationView) -> str:
    """Return a success message such as 'web: in sync (generation 3, on 2 hosts, 0.4 s)'."""
    absent = [progress.host for progress in operation.hosts if progress.absent]
    # `operation.hosts` lists only the other hosts.
    hosts = counted(len(operation.hosts) + 1 - len(absent), "host")
    where = f", on {hosts}" if operation.hosts else ""
    state = "destroyed" if operation.kind == "destroy" else "in sync"
    details = f"generation {operation.generation}{where}, {operation.seconds:.1f} s"
    message = f"{operation.topology}: {state} ({details})"
    return f"{message}, except that {describe_absence(absent)}" if absent else message


def _wait_for_operation(client: Client, operation: OperationView, timeout: float) -> OperationView:
    """Wait for an operation and return its final state. Raise RetryableError after `timeout` seconds."""
    destroyed = operation.kind == "destroy"
    remedy = (
        "to see the progress, run: vswitchctl show hosts"
        if destroyed
        else f"to see the progress, run: vswitchctl show topology {operation.topology}"
    )
    try:
        last = _show_progress(client.events(operation.id, timeout), operation)
    except KeyboardInterrupt:
        error_line(
            f"the command was interrupted, but the daemon continues the {operation.kind} operation on "
            f"topology '{operation.topology}'; {remedy}"
        )
        raise typer.Exit(130) from None
    except Unreachable as error:
        raise lost_progress(operation, error) from error
    if last.state == "running":
        pending_hosts = ", ".join(
            host_state.host for host_state in last.hosts if host_state.state == "running"
        )
        if pending_hosts:
            message = (
                f"the {operation.kind} operation on topology '{operation.topology}' has not finished within "
                f"the timeout of {counted(timeout, 'second')}. The daemon is still waiting for these hosts: "
                f"{pending_hosts}"
            )
        else:
            message = (
                f"the {operation.kind} operation on topology '{operation.topology}' has not finished after "
                f"{counted(timeout, 'second')}, and continues in the daemon"
            )
        raise RetryableError(message, remedy)
    return last


def _show_progress(events: Iterator[OperationView], operation: OperationView) -> OperationView:
    """Read all progress events of an operation, and return the last event.

    If standard error is a terminal, the function shows a progress bar there.
    """
    last = operation
    if is_plain(sys.stderr):
        for event in events:
            last = event
        return last
    terminal = console(err=True)
    columns = (
        TextColumn("{task.description}", markup=False),
        BarColumn(),
        MofNCompleteColumn(),
        TimeElapsedColumn(),
    )
    with Progress(*columns, console=terminal, transient=True, disable=not terminal.is_terminal) as bar:
        task = bar.add_task(operation.kind, total=None)
        host_tasks = {
            host_state.host: bar.add_task(host_state.host, total=1) for host_state in operation.hosts
        }
        for last in events:
            step = (last.step or last.kind)[:MAX_STEP_WIDTH]
            bar.update(task, completed=last.done, total=last.total or None, description=step)
            for host_state in last.hosts:
                label = f"{host_state.host}: {host_state.reason or host_state.state}"[:MAX_STEP_WIDTH]
                bar.update(
                    host_tasks[host_state.host], completed=host_state.state == "done", description=label
                )
    return last
