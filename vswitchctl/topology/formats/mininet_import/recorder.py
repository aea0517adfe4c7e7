"""Replaces the methods with which Mininet acts on the computer, and collects the objects of a script.

Everything else is Mininet's own code, which therefore chooses the names, the addresses and the port numbers.
"""

from __future__ import annotations

import inspect
import os
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

from vswitchctl.topology.formats.mininet_import.installed import mininet
from vswitchctl.topology.formats.mininet_import.processes import NO_PID, FinishedProcess, command_text
from vswitchctl.topology.formats.mininet_import.recording import STATIC_ARP, Command, Recording

MAX_COMMANDS: Final = 200_000

SHAPING: Final = (
    "bw", "delay", "jitter", "loss", "max_queue_size",
    "speedup", "use_hfsc", "use_tbf", "latency_ms", "enable_ecn", "enable_red",
)  # fmt: skip
"""The parameters of `TCIntf.config` that choose queueing disciplines."""


def _returning(value: object) -> Any:
    return staticmethod(lambda *_, **__: value)


class Recorder:
    def __init__(self, on_start: Callable[[], None], on_end: Callable[[BaseException | None], None]) -> None:
        self._on_start = on_start
        self._on_end = on_end
        self.recording = Recording()
        self.net: Any = None
        self.started = False
        self.nodes: dict[str, Any] = {}
        self.links: list[Any] = []
        self.controllers: dict[Any, list[Any]] = {}
        """Maps each switch that has started to its controllers."""
        self.shaping: dict[Any, dict[str, str]] = {}
        self.random_macs: set[str] = set()

    def command(self, node: str, text: str, *, is_in_background: bool = False) -> None:
        if len(self.recording.commands) >= MAX_COMMANDS:
            raise OverflowError(f"the import records at most {MAX_COMMANDS:,} commands")
        self.recording.commands.append(Command(node, text, self.started, is_in_background))

    def _is_arp_of(self, node: str, command: Command) -> bool:
        is_same_step = (command.node, command.is_after_start) == (node, self.started)
        return is_same_step and command.text.startswith(STATIC_ARP)

    def install(self) -> None:
        # These come first, because Mininet's other modules import them by name.
        util = mininet("util")
        util.fixLimits = util.makeIntfPair = util.moveIntf = util.waitListening = _returning(True)
        util.numCores = _returning(1)
        mininet("moduledeps").pathCheck = _returning(None)
        mininet("term").makeTerm = self._omitting("terminal windows", [])
        mininet("clean").cleanup = mininet("clean").Cleanup.cleanup = _returning(None)
        mininet("log").lg.disabled = True
        self._replace_shells()
        self._replace_hosts()
        self._replace_switches()
        self._replace_links()
        self._replace_network()

    def _mark_started(self) -> None:
        self.started = True
        self._on_start()
        # From here on, the script prints the results of measurements that do not take place.
        sys.stdout = Path(os.devnull).open("w")  # noqa: SIM115

    def _omitting(self, thing: str, result: object = None) -> Callable[..., object]:
        def omit(owner: object, *_: object, **__: object) -> object:
            self.recording.omit(thing, getattr(owner, "name", ""))
            return result

        return omit

    def _replace_shells(self) -> None:
        def start_shell(node: Any, *_: object, **__: object) -> None:
            node.shell = True
            node.pid = NO_PID
            self.nodes[node.name] = node

        def send(node: Any, *words: Any, **_: object) -> None:
            listed = words[0] if len(words) == 1 and isinstance(words[0], list) else words
            self.command(node.name, " ".join(map(str, listed)))

        def popen(node: Any, *words: object, **options: object) -> FinishedProcess:
            text = command_text(words[0] if len(words) == 1 else words)
            self.command(node.name, text, is_in_background=True)
            return FinishedProcess(words, **options)

        def set_arp(node: Any, ip: str, mac: str) -> str:
            self.random_macs.discard(mac)  # The entry is right only if the topology declares that address.
            text = f"{STATIC_ARP}{ip} {mac}"
            commands = self.recording.commands
            # Join the entries of a host, because `staticArp` adds one for each pair of hosts.
            if commands and self._is_arp_of(node.name, commands[-1]):
                commands[-1].text += f"; {text}"
            else:
                self.command(node.name, text)
            return ""

        base = mininet("node").Node
        base.startShell = start_shell
        base.sendCmd = send
        base.popen = popen
        base.setARP = set_arp
        base.terminate = lambda node: self.nodes.pop(node.name, None)
        base.checkSetup = base.write = base.monitor = _returning("")

    def _replace_hosts(self) -> None:
        base = mininet("node").Node
        limited = mininet("node").CPULimitedHost
        nat = mininet("nodelib").NAT  # Its own methods would edit /etc/network/interfaces.
        limited.setCPUFrac = limited.setCPUs = self._omitting("the CPU limit")
        limited.__init__ = nat.__init__ = base.__init__
        limited.config = nat.config = base.config
        limited.popen = base.popen

    def _replace_switches(self) -> None:
        def start(switch: Any, controllers: list[Any]) -> None:
            self.controllers[switch] = list(controllers)
            self._mark_started()

        node = mininet("node")
        for kind in (node.OVSSwitch, node.UserSwitch, node.IVSSwitch, mininet("nodelib").LinuxBridge):
            kind.start = start
            kind.connected = kind.attach = _returning(True)
        node.OVSBridge.connected = _returning(True)
        node.OVSSwitch.batchStartup = _returning(())
        node.OVSSwitch.isOldOVS = _returning(False)
        node.OVSSwitch.vsctl = lambda switch, *words, **_: switch.cmd("ovs-vsctl", *words)
        node.Controller.isAvailable = node.OVSController.isAvailable = _returning("controller")
        node.Controller.checkListening = node.Controller.start = _returning(None)
        node.RemoteController.isListening = _returning(True)

    def _replace_links(self) -> None:
        link = mininet("link")
        create = link.Link.__init__
        signature = inspect.signature(link.TCIntf.config)

        def create_link(new: Any, *arguments: object, **options: object) -> None:
            create(new, *arguments, **options)
            self.links.append(new)

        def configure(interface: Any, *arguments: object, **options: object) -> object:
            given = signature.bind(interface, *arguments, **options).arguments
            shaping = {name: str(given[name]) for name in SHAPING if given.get(name)}
            for name in shaping.keys() & {"bw", "loss", "max_queue_size"}:
                float(shaping[name])  # Fail in the script's line, as Mininet would.
            if float(shaping.get("bw", 0)) > interface.bwParamMax:
                self.recording.omit("a rate so high that Mininet also ignores it", interface.name)
                del shaping["bw"]
            if shaping:
                self.shaping[interface] = shaping
            return link.Intf.config(interface, **options)

        link.Link.__init__ = create_link
        link.TCIntf.config = configure
        link.Intf.delete = lambda interface: interface.node.delIntf(interface)

    def _replace_network(self) -> None:
        network = mininet("net").Mininet
        create = network.__init__
        start = network.start
        choose_mac = network.randMac

        def create_network(net: Any, *arguments: object, **options: object) -> None:
            self.net = net
            create(net, *arguments, **options)

        def start_network(net: Any) -> None:
            start(net)
            self._mark_started()

        def random_mac() -> str:
            mac: str = choose_mac()
            self.random_macs.add(mac)
            return mac

        def stop(_net: object) -> None:
            # A script may stop its network in a handler, and must not thereby hide its failure.
            self._on_end(sys.exception())

        def open_cli(*_: object, script: object = None, **__: object) -> None:
            if script is None:
                self._on_end(None)
            self.recording.omit(f"the CLI commands in {script}")

        network.__init__ = create_network
        network.randMac = staticmethod(random_mac)
        network.start = start_network
        network.stop = stop
        network.startTerms = self._omitting("terminal windows")
        network.ping = self._omitting("the ping test", 0.0)
        network.pingFull = self._omitting("the ping test", [])
        network.iperf = self._omitting("the iperf test", ["0 Mbits/sec"] * 2)
        mininet("cli").CLI.__init__ = open_cli
