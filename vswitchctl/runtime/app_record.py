"""The facts that `app run` reports about its apps. Times are monotonic, and bytes are hexadecimal."""

from typing import NamedTuple

from vswitchctl.runtime.app_lines import describe_lines
from vswitchctl.runtime.time_scale import scaled

HANGING = scaled(5.0)
"""The log and the Python client report a handler that has taken this many seconds."""

Lines = tuple[str, ...]
"""A line of an app and the lines of its callers, each as 'file:line'."""

NotedFlow = tuple[float, str, Lines]
"""The time, the bytes and the lines of a flow-mod."""


class Message(NamedTuple):
    """A message of a `kind` such as 'OFPFlowMod', with the `error` for which its bridge has rejected it."""

    dpid: int
    kind: str
    data: str
    lines: Lines
    error: str


class Setting(NamedTuple):
    """The latest change of a 'group', 'meter' or 'port'. `limits` are rates, or flags such as NO_FWD."""

    kind: str
    number: int
    limits: tuple[str, ...]
    lines: Lines


class AppException(NamedTuple):
    """The latest exception at one place of an app, with a `text` such as 'KeyError: 1'."""

    text: str
    lines: Lines
    time: float

    def __str__(self) -> str:
        return f"{self.text} ({describe_lines(self.lines)})"


class Hang(NamedTuple):
    seconds: float
    lines: Lines

    def __str__(self) -> str:
        return (
            f"the app has been busy or waiting for {self.seconds:.0f} s, now at {describe_lines(self.lines)}"
        )


class PacketIn(NamedTuple):
    """What became of a packet-in. `returns` has the line at which each of its handlers has returned.

    If it `is_forgotten`, later messages have displaced those that its handlers have sent.
    """

    time: float
    frame: str
    sent: tuple[Message, ...]
    returns: Lines
    exception: AppException | None
    is_forgotten: bool = False


class AppState(NamedTuple):
    """`is_busy` means that events are waiting or being handled, or that a thread holds up the others."""

    exceptions: tuple[AppException, ...] = ()
    hangs: tuple[Hang, ...] = ()
    is_busy: bool = False
    packet_ins_per_second: int = 0
