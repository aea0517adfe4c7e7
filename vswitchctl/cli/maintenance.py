"""The command `cluster maintenance`, which takes a host out of service and back."""

import time
from collections.abc import Callable
from typing import Annotated, Final

import typer

from vswitchctl.cli.common import context
from vswitchctl.cli.common.context import JsonOption, TimeoutOption
from vswitchctl.cli.common.output import print_json, print_lines, print_text, warning_line
from vswitchctl.runtime.time_scale import scaled
lazy from vswitchctl.api_client.client import Client, quote_name
lazy from vswitchctl.model.views.maintenance import MaintenanceView

HANDOVER_TIMEOUT: Final = scaled(60.0)
POLL_INTERVAL: Final = 0.25


def maintenance(
    ctx: typer.Context,
    host: Annotated[str, typer.Argument(metavar="HOST", help="The name of the host.")],
    end: Annotated[bool, typer.Option("--end", help="End the maintenance, even if the host is off.")] = False,
    timeout: TimeoutOption = HANDOVER_TIMEOUT,
    json: JsonOption = False,
) -> None:
    """Take a host out of service, and say whether it is safe to switch off.

    Run this command on a member. The host hands over its gateways with their connections, and the leadership
    of the database. Until you end the mode, no VM migrates to the host, and its absence fires no alert.

    The exit code is 1 if something still depends on the host. The mode is set nevertheless, and you can
    repeat the command to check again. With --end, the command waits until a running host can take its
    gateways back.
    """
    with context.client(ctx) as client:
        client.send("DELETE" if end else "PUT", f"/hosts/{quote_name(host)}/maintenance")
        view = _wait_until(client, host, _has_returned if end else _has_handed_over, timeout)
    if json:
        print_json(view)
    elif end:
        _print_end(view)
    else:
        _print_report(view)
    if not (end or (view.maintenance and view.safe)):
        raise typer.Exit(1)


def read_report(client: Client, host: str) -> MaintenanceView:
    return client.one("GET", f"/hosts/{quote_name(host)}/maintenance", MaintenanceView)


def _has_handed_over(view: MaintenanceView) -> bool:
    return view.maintenance and not any(dependency.is_ending for dependency in view.dependencies)


def _has_returned(view: MaintenanceView) -> bool:
    return not (view.maintenance or view.is_returning)


def _wait_until(
    client: Client, host: str, is_done: Callable[[MaintenanceView], bool], timeout: float
) -> MaintenanceView:
    deadline = time.monotonic() + timeout
    while True:
        view = read_report(client, host)
        if is_done(view) or time.monotonic() >= deadline:
            return view
        time.sleep(POLL_INTERVAL)


def _print_end(view: MaintenanceView) -> None:
    print_text(f"Host {view.name} is no longer in maintenance.")
    if not _has_returned(view):
        warning_line(f"host {view.name} is not ready to run its gateways yet; see: vswitchctl status")


def _print_report(view: MaintenanceView) -> None:
    if not view.maintenance:
        print_text(
            f"Host {view.name} has not seen its maintenance mode, so it is not safe to switch off. Check its "
            "connection to the database: vswitchctl cluster status"
        )
    elif view.safe:
        print_text(f"Host {view.name} is in maintenance, and is safe to switch off.")
    else:
        print_text(f"Host {view.name} is in maintenance, but is not safe to switch off:")
    for dependency in view.dependencies:
        print_lines([f"- {dependency.reason}"])
        if dependency.remedy:
            print_lines([f"  Remedy: {dependency.remedy}"])
    print_text(f"To end the maintenance, run: vswitchctl cluster maintenance {view.name} --end")
