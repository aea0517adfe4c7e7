"""The request to the process that runs a Mininet script, and its report."""

from dataclasses import dataclass, field
from enum import StrEnum, auto
from typing import Final, Literal

from vswitchctl.topology.formats.mininet_import import shell_text

STATIC_ARP: Final = "arp -s "
"""Mininet adds a static ARP entry with this command."""

NO_PID: Final = 2**22 + 1
"""Every recorded process has this ID, which no real one has (see pid_max in proc(5))."""


@dataclass
class Request:
    """A script with its arguments, and the options of `mn` that describe a network."""

    script: str = ""
    arguments: list[str] = field(default_factory=list)
    topo: str = ""
    switch: str = ""
    link: str = ""
    ipbase: str = ""
    mac: bool = False
    arp: bool = False


@dataclass
class Port:
    """An end of a link, with the name and the MAC address that it was created with."""

    node: str
    name: str
    number: int
    mac: str | None
    """None if Mininet would choose a random address."""
    shaping: dict[str, str]
    """The arguments of `TCIntf.config` that are in effect."""
    qdiscs: list[str] = field(default_factory=list)
    """Mininet's commands for that shaping, each with one '%s' for tc and one for the device."""


@dataclass
class Switch:
    dpid: str
    protocols: str
    forwarding: Literal["learning", "controller", "nothing"]
    controller: str
    """The address of the controller, or an empty string if the script gives none."""
    is_standalone: bool = False
    """Whether it learns by itself, and therefore obeys the VLAN tags of its ports."""


class Action(StrEnum):
    """The kind of a step. The comments say what its text holds."""

    # A command:
    RUN = auto()
    SEND = auto()
    SPAWN = auto()
    # Nothing, because these refer to an earlier SEND or SPAWN:
    FINISH = auto()
    INTERRUPT = auto()
    WAIT = auto()
    # A number:
    SIGNAL = auto()
    PAUSE = auto()
    # A path:
    MAKE_DIRECTORY = auto()
    CHANGE_FILE = auto()
    EMPTY_FILE = auto()
    APPEND_TO_FILE = auto()
    # Words for the user that continue "the script ...":
    MEASURE = auto()
    CHANGE_NETWORK = auto()
    UNKNOWN = auto()


COMMANDS: Final = (Action.RUN, Action.SEND, Action.SPAWN)


@dataclass
class Context:
    """The settings that a shell or a process inherits from the script."""

    directory: str
    environment: list[str] = field(default_factory=list)
    """The arguments for env(1) that repeat the script's changes to its environment."""
    redirections: str = ""


@dataclass
class Step:
    """One thing that the script does."""

    node: str
    """The name of a node, or an empty string for the computer itself."""
    text: str
    action: Action = Action.RUN
    place: str = ""
    """The file and the line."""
    is_after_start: bool = False
    is_by_mininet: bool = False
    process: int = 0
    """The number of the process, for SPAWN, WAIT and SIGNAL."""
    context: Context | None = None
    doubt: str = ""
    """Why the step cannot be repeated exactly, in words that continue "the script ..."."""

    @property
    def uses_network(self) -> bool:
        """Check whether the script pauses or runs a program after it has started its network."""
        if not self.is_after_start or self.is_by_mininet:
            return False
        if self.action in COMMANDS:
            return not shell_text.only_configures(self.text)
        return self.action == Action.PAUSE


@dataclass
class Stop:
    """The point at which the import stopped following the script."""

    place: str = ""
    event: str = "ends"
    network: Literal["stays", "stops", "unknown"] = "stays"


@dataclass
class Recording:
    hosts: list[str] = field(default_factory=list)
    switches: dict[str, Switch] = field(default_factory=dict)
    links: list[tuple[Port, Port]] = field(default_factory=list)
    steps: list[Step] = field(default_factory=list)
    shells: dict[str, Context] = field(default_factory=dict)
    directories: list[str] = field(default_factory=list)
    """The directories that the script has found, and that it might have created otherwise."""
    checked_files: dict[str, bool] = field(default_factory=dict)
    """Maps each path on which the script's steps may depend to whether it existed."""
    stop: Stop = field(default_factory=Stop)
    omitted: dict[str, list[str]] = field(default_factory=dict)
    """Maps each thing that cannot be carried over to the nodes or links that have it."""
    remarks: dict[str, list[str]] = field(default_factory=dict)
    """Maps each other note to the nodes or links that it concerns."""
    error: tuple[str, str] | None = None
    """The message and the remedy, if the script has built no network."""

    def omit(self, thing: str, owner: str = "") -> None:
        self.omitted.setdefault(thing, []).append(owner)

    def remark(self, text: str, owner: str = "") -> None:
        self.remarks.setdefault(text, []).append(owner)

    def omit_command(self, command: Step) -> None:
        is_arp = command.is_by_mininet and command.text.startswith(STATIC_ARP)
        self.omit("static ARP entries" if is_arp else f"the command '{command.text.strip()}'", command.node)
