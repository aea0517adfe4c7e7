"""The request to the process that runs a Mininet script, and its report."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final, Literal

STATIC_ARP: Final = "arp -s "
"""Mininet adds a static ARP entry with this command."""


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
    node: str
    name: str
    number: int
    mac: str | None
    """None if Mininet would choose a random address."""
    shaping: dict[str, str]
    """The arguments of `TCIntf.config` that are in effect."""


@dataclass
class Switch:
    dpid: str
    protocols: str
    forwarding: Literal["learning", "controller", "nothing"]
    controller: str
    """The address of the controller, or an empty string if the script gives none."""


@dataclass
class Command:
    node: str
    """The name of a node, or an empty string for the computer itself."""
    text: str
    is_after_start: bool = False
    is_in_background: bool = False


@dataclass
class Recording:
    hosts: list[str] = field(default_factory=list)
    switches: dict[str, Switch] = field(default_factory=dict)
    links: list[tuple[Port, Port]] = field(default_factory=list)
    commands: list[Command] = field(default_factory=list)
    omitted: dict[str, list[str]] = field(default_factory=dict)
    """Maps each thing that cannot be carried over to the nodes or links that have it."""
    error: tuple[str, str] | None = None
    """The message and the remedy, if the script has built no network."""

    def omit(self, thing: str, owner: str = "") -> None:
        owners = self.omitted.setdefault(thing, [])
        if owner:
            owners.append(owner)

    def omit_command(self, command: Command) -> None:
        text = command.text.strip()
        thing = "static ARP entries" if text.startswith(STATIC_ARP) else f"the command '{text}'"
        self.omit(thing, command.node)
