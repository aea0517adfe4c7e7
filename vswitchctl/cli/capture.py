"""The `capture` command, which prints or saves the packets of an endpoint."""

import os
import signal
import sys
from base64 import b64decode
from collections.abc import Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from functools import partial
from itertools import chain
from select import POLLERR, poll
from typing import IO, Annotated, Final

import typer
lazy from pydantic import ValidationError

from vswitchctl.cli.common import complete, context
from vswitchctl.cli.common.context import JsonOption
from vswitchctl.cli.common.output import binary_stdout, note_line, print_lines, print_record, warning_line
from vswitchctl.errors import NotFound, Unreachable, UserError
from vswitchctl.runtime.differences import without_none
from vswitchctl.runtime.plurals import counted
lazy from vswitchctl.api_client.client import quote_name
lazy from vswitchctl.drivers.tcpdump.program import decoding
lazy from vswitchctl.model.views.capture import CaptureRequest, CaptureStop, CaptureUpdate

STDOUT: Final = "-"


def capture(
    ctx: typer.Context,
    endpoint: Annotated[
        str,
        typer.Argument(
            metavar="ENDPOINT",
            help=(
                "A VM, namespace or interface, such as web1, client:eth0 or NETWORK/DOMAIN. Write "
                "NODE:MAC.VLAN for one VLAN of a NIC, and TOPOLOGY/NODE if the name is ambiguous."
            ),
            autocompletion=complete.ends,
        ),
    ],
    words: Annotated[
        list[str] | None,
        typer.Argument(metavar="[FILTER]", help="A tcpdump filter, such as 'tcp port 80'."),
    ] = None,
    write: Annotated[
        str | None,
        typer.Option(
            "--write", "-w", metavar="FILE", help="Write a pcap file. The name '-' means standard output."
        ),
    ] = None,
    count: Annotated[
        int | None, typer.Option("--count", "-c", metavar="N", help="Stop after this many packets.")
    ] = None,
    seconds: Annotated[
        float | None, typer.Option("--seconds", metavar="SECONDS", help="Stop after this many seconds.")
    ] = None,
    snaplen: Annotated[
        int | None,
        typer.Option("--snaplen", "-s", metavar="BYTES", help="Keep at most this many bytes of each packet."),
    ] = None,
    json: JsonOption = False,
) -> None:
    """Capture the packets of a VM or namespace on any host.

    The capture follows live migrations, and runs until you press Ctrl-C. The exit code is 1 if packets may be
    missing.
    """
    if write == STDOUT and json:
        raise UserError("-w - and --json cannot both use standard output", "write to a file with -w FILE")
    if write == STDOUT and sys.stdout.isatty():
        raise UserError("cannot write pcap data to a terminal", "use a pipe, or write to a file with -w FILE")
    # As in tcpdump, the snapshot length 0 means whole packets.
    request = _build_request(
        filter=" ".join(words or ()), count=count, seconds=seconds, snaplen=snaplen or None
    )
    with context.client(ctx) as client:
        updates = client.stream("POST", f"/captures/{quote_name(endpoint)}", CaptureUpdate, request)
        # The file is opened after the first update, so that a refused capture does not overwrite it.
        first = next(updates)
        with _stopping_on_signals(ctx, first.id), _open_output(write, json) as output:
            last, has_warnings = _copy_updates(chain([first], updates), output, json)
    print_lines([f"{counted(last.packets, 'packet')} captured, {last.dropped} dropped"], err=True)
    if last.error:
        raise Unreachable(f"the capture ended early: {last.error}")
    if last.dropped:
        warning_line("the capture could not keep up with the traffic; use a narrower filter or --snaplen 128")
    if last.dropped or has_warnings:
        raise typer.Exit(1)


def _build_request(**options: object) -> CaptureRequest:
    try:
        return CaptureRequest.model_validate(without_none(options))
    except ValidationError as error:
        first = error.errors()[0]
        name = first["loc"][0]
        subject = "the filter" if name == "filter" else f"the value of --{name}"
        raise UserError(f"{subject} is invalid: {first['msg']}", "see vswitchctl capture --help") from None


@contextmanager
def _stopping_on_signals(ctx: typer.Context, capture_id: str) -> Iterator[None]:
    """Let the first SIGINT or SIGTERM end the capture in an orderly way. A second signal ends the command."""

    def restore_handlers() -> None:
        for number, handler in previous_handlers.items():
            signal.signal(number, handler)

    def stop(*_: object) -> None:
        restore_handlers()
        with context.client(ctx) as client, suppress(NotFound):  # The capture may have just ended.
            client.send("POST", "/captures:stop", CaptureStop(id=capture_id), {})

    previous_handlers = {number: signal.signal(number, stop) for number in (signal.SIGINT, signal.SIGTERM)}
    try:
        yield
    finally:
        restore_handlers()


def _open_output(write: str | None, json: bool) -> AbstractContextManager[IO[bytes] | None]:
    """Open the destination of the pcap data: a file, standard output, or a tcpdump that prints the packets.

    With --json and without --write, the destination is None, because the JSON records contain the data.
    A new file is private, because packets can contain secrets.
    """
    if write is None and json:
        return nullcontext()
    if write is None:
        return decoding(lambda line: print_lines([line]))
    if write == STDOUT:
        return nullcontext(binary_stdout())
    return open(write, "wb", opener=partial(os.open, mode=0o600))


def _copy_updates(
    updates: Iterable[CaptureUpdate], output: IO[bytes] | None, json: bool
) -> tuple[CaptureUpdate, bool]:
    """Write the packets and print the messages. Return the last update, and whether there were warnings."""
    has_warnings = False
    # Stop when the reader of an output pipe exits. An idle capture has no write that could fail, so poll
    # the pipes for errors.
    pipe_poller = poll()
    for file in (sys.__stdout__, output):
        if file is not None:
            pipe_poller.register(file, POLLERR)
    for update in updates:
        if any(events & POLLERR for _, events in pipe_poller.poll(0)):
            raise BrokenPipeError
        if output is not None:
            output.write(b64decode(update.pcap))
            output.flush()
        if json:
            print_record(update.model_dump(mode="json", exclude=None if output is None else {"pcap"}))
        for message in update.notes:
            note_line(message)
        for message in update.warnings:
            warning_line(message)
            has_warnings = True
        if update.done:
            return update, has_warnings
    raise Unreachable("the daemon ended the capture without a final report", "check the daemon's log")
