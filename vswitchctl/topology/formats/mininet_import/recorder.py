"""Replaces the methods with which Mininet acts on the computer, and collects the objects of a script.

Everything else is Mininet's own code, which therefore chooses the names, the addresses and the port numbers.
"""

import inspect
import os
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

from vswitchctl.topology.formats.mininet_import.call_sites import current_place
from vswitchctl.topology.formats.mininet_import.installed import mininet
from vswitchctl.topology.formats.mininet_import.journal import Journal
from vswitchctl.topology.formats.mininet_import.recording import NO_PID, Action, Port, Stop
from vswitchctl.topology.formats.mininet_import.remote_controllers import LOCAL_NAMES, find_local_port
from vswitchctl.topology.formats.mininet_import.shells import Shells

_RATE: Final = ("bw", "speedup", "use_hfsc", "use_tbf", "latency_ms", "enable_ecn", "enable_red")
_NETEM: Final = ("delay", "jitter", "loss", "max_queue_size")
SHAPING: Final = (*_RATE, *_NETEM)
"""The parameters of `TCIntf.config` that choose queueing disciplines."""


def _returning(value: object) -> Any:
    return staticmethod(lambda *_, **__: value)


def _run_own_options(switch: Any) -> None:
    """Record what a script's class of switches adds to the command in `OVSSwitch.start`."""
    base = mininet("node").OVSSwitch
    if not isinstance(switch, base):
        return
    if switch.bridgeOpts() != base.bridgeOpts(switch):
        switch.vsctl("set bridge", switch, switch.bridgeOpts().removeprefix(base.bridgeOpts(switch)))
    for interface in switch.intfList():
        if switch.ports[interface] and switch.intfOpts(interface) != base.intfOpts(switch, interface):
            switch.vsctl("add-port", switch, interface, switch.intfOpts(interface))


class Recorder:
    def __init__(
        self, journal: Journal, on_start: Callable[[], None], on_stop: Callable[[Stop], None]
    ) -> None:
        self._journal = journal
        self._on_start = on_start
        self._on_stop = on_stop
        self._local_port = find_local_port()
        self.recording = journal.recording
        self.net: Any = None
        self.nodes: dict[str, Any] = {}
        self.links: list[Any] = []
        self.ports: dict[Any, Port] = {}
        """Maps each interface to its description."""
        self.controllers: dict[Any, list[Any]] = {}
        """Maps each switch that has started to its controllers."""
        self.attached: set[Any] = set()
        """The interfaces that the started switches use."""
        self.running_controllers: set[Any] = set()
        self.random_macs: set[str] = set()

    def carries_packets(self) -> bool:
        """Check whether the network works. One without switches need not be started for that."""
        return self._journal.started or (self.net is not None and self.net.built and not self.net.switches)

    def install(self, shells: Shells) -> None:
        # These come first, because Mininet's other modules import them by name.
        util = mininet("util")
        util.fixLimits = util.makeIntfPair = util.moveIntf = _returning(True)
        util.waitListening = shells.wait_listening
        util.numCores = _returning(os.cpu_count() or 1)
        mininet("moduledeps").pathCheck = _returning(None)
        mininet("term").makeTerm = self._open_terminal
        mininet("clean").cleanup = mininet("clean").Cleanup.cleanup = _returning(None)
        mininet("log").lg.disabled = True
        shells.install()
        self._replace_nodes()
        self._replace_switches()
        self._replace_links()
        self._replace_shaping()
        self._replace_network()

    def _mark_started(self) -> None:
        self._journal.started = True
        self._on_start()
        # From here on, the script prints the results of measurements that do not take place.
        sys.stdout = Path(os.devnull).open("w")  # noqa: SIM115

    def _change(self, event: str) -> None:
        """Call this before a part of the network changes. After the start, that is an experiment."""
        if self.carries_packets():
            self._journal.add(Action.CHANGE_NETWORK, event)

    def _extend(self, event: str) -> None:
        """Call this before the network grows, which belongs to the set-up until the network is in use."""
        if self._journal.is_in_use:
            self._change(event)

    def _omitting(self, thing: str) -> Callable[..., None]:
        return lambda owner, *_, **__: self.recording.omit(thing, getattr(owner, "name", ""))

    def _measuring(self, test: str, result: object) -> Callable[..., object]:
        def measure(*_: object, **__: object) -> object:
            self.recording.omit(test)
            if self.carries_packets():
                self._journal.add(Action.MEASURE, f"runs {test}")
            self._journal.invent(f"the result of {test}")
            return result

        return measure

    def _open_terminal(self, node: Any, *_: object, cmd: str = "bash", **__: object) -> list[object]:
        self.recording.omit("terminal windows", node.name)
        if cmd != "bash":
            self._journal.unknown(f"runs '{cmd}' in a terminal window")
        return []

    def _replace_nodes(self) -> None:
        def start_shell(node: Any, *_: object, **__: object) -> None:
            self._extend(f"adds {node.name}")
            if node.name in self.recording.shells:
                self._journal.unknown(f"creates a second node with the name {node.name}")
            node.shell = True
            node.pid = NO_PID
            self.nodes[node.name] = node
            self.recording.shells.setdefault(node.name, self._journal.context())

        def terminate(node: Any, *_: object, **__: object) -> None:
            self._change(f"stops {node.name}")
            node.shell = None
            self.nodes.pop(node.name, None)

        base = mininet("node").Node
        base.startShell = start_shell
        base.terminate = mininet("node").Controller.stop = terminate
        base.checkSetup = _returning(None)
        limited = mininet("node").CPULimitedHost
        nat = mininet("nodelib").NAT  # Its own methods would edit /etc/network/interfaces.
        limited.setCPUFrac = limited.setCPUs = self._omitting("the CPU limit")
        limited.__init__ = nat.__init__ = base.__init__
        limited.config = nat.config = base.config
        limited.popen = base.popen

    def _replace_switches(self) -> None:
        def start(switch: Any, controllers: list[Any]) -> None:
            if self.controllers.get(switch, controllers) != controllers:
                self._extend(f"changes the controller of {switch.name}")
            self.controllers[switch] = list(controllers)
            self.attached.update(interface for interface in switch.intfList() if not interface.IP())
            self._mark_started()
            _run_own_options(switch)

        def attach(switch: Any, interface: Any) -> None:
            self._extend(f"attaches {interface}")
            self.attached.add(switch.nameToIntf.get(str(interface)))
            if str(interface) not in switch.nameToIntf:
                self.recording.omit(f"the device {interface} of the computer", switch.name)

        node = mininet("node")
        for kind in (node.OVSSwitch, node.UserSwitch, node.IVSSwitch, mininet("nodelib").LinuxBridge):
            kind.start = start
            kind.attach = attach
            kind.detach = lambda _, interface: self._change(f"detaches {interface}")
            kind.stop = lambda switch, *_, **__: self._change(f"stops {switch.name}")
            kind.connected = kind.setup = _returning(True)
        node.OVSBridge.connected = _returning(True)
        node.OVSSwitch.batchStartup = _returning(())
        node.OVSSwitch.isOldOVS = _returning(False)
        node.OVSSwitch.vsctl = lambda switch, *words, **_: switch.cmd("ovs-vsctl", *words)
        node.Controller.isAvailable = node.OVSController.isAvailable = _returning("controller")
        node.Controller.checkListening = _returning(None)
        node.Controller.start = lambda controller: self.running_controllers.add(controller)  # noqa: PLW0108
        node.RemoteController.isListening = self._is_listening

    def _is_listening(self, address: str, port: int) -> bool:
        return address not in LOCAL_NAMES or port == self._local_port

    def _replace_links(self) -> None:
        link = mininet("link")
        create = link.Link.__init__
        add = mininet("node").Node.addIntf

        def create_link(new: Any, *arguments: object, **options: object) -> None:
            create(new, *arguments, **options)
            self.links.append(new)

        def add_interface(node: Any, intf: Any, *arguments: object, **options: object) -> None:
            self._extend(f"adds {intf.name}")
            add(node, intf, *arguments, **options)
            self.ports[intf] = Port(node.name, intf.name, node.ports[intf], intf.mac, {})

        def delete(interface: Any) -> None:
            self._change(f"deletes {interface.name}")
            interface.node.delIntf(interface)

        def read_addresses(interface: Any) -> tuple[str, str]:
            self._journal.unknown(f"reads the addresses of {interface.name}")
            return interface.ip, interface.mac

        link.Link.__init__ = create_link
        mininet("node").Node.addIntf = add_interface
        link.Intf.delete = delete
        link.Intf.updateAddr = read_addresses
        link.Intf.updateIP = lambda interface: read_addresses(interface)[0]
        link.Intf.updateMAC = lambda interface: read_addresses(interface)[1]

    def _replace_shaping(self) -> None:
        link = mininet("link")
        signature = inspect.signature(link.TCIntf.config)

        def configure(interface: Any, *arguments: object, **options: object) -> object:
            given = signature.bind(interface, *arguments, **options).arguments
            # Without one of these, Mininet leaves the qdiscs alone.
            limits = (given.get("bw"), given.get("max_queue_size"))
            if limits != (None, None) or given.get("delay") or given.get("loss"):
                self._shape(interface, given)
            return link.Intf.config(interface, **options)

        link.TCIntf.config = configure

    def _shape(self, interface: Any, given: dict[str, Any]) -> None:
        shaping = {name: str(given[name]) for name in SHAPING if given.get(name)}
        for name in shaping.keys() & {"bw", "loss", "max_queue_size"}:
            given[name] = float(shaping[name])  # Fail in the script's line, as Mininet would.
        for name in ("bw", "max_queue_size"):
            if given.get(name) == 0:
                self.recording.omit(f"the link parameter {name}=0", interface.name)
        if float(shaping.get("bw", 0)) > interface.bwParamMax:
            self.recording.omit("a rate so high that Mininet also ignores it", interface.name)
            del shaping["bw"]
        port = self.ports[interface]
        if shaping == port.shaping:
            return
        values = ", ".join(f"{name}={value}" for name, value in shaping.items())
        announce = self._change if port.shaping else self._extend
        announce(f"changes the link parameters of {interface.name} to {values or 'none'}")
        rate, parent = interface.bwCmds(**{name: given[name] for name in _RATE if name in shaping})
        netem, _ = interface.delayCmds(parent, **{name: given[name] for name in _NETEM if name in shaping})
        port.shaping = shaping
        port.qdiscs = rate + netem

    def _replace_network(self) -> None:
        network = mininet("net").Mininet
        create = network.__init__
        start = network.start
        choose_mac = network.randMac
        set_link = network.configLinkStatus

        def create_network(net: Any, *arguments: object, **options: object) -> None:
            if self._journal.started:
                self._on_stop(Stop(current_place(), "builds a second network", "unknown"))
            self.net = net
            create(net, *arguments, **options)

        def start_network(net: Any) -> None:
            start(net)
            self._mark_started()

        def random_mac() -> str:
            mac: str = choose_mac()
            self.random_macs.add(mac)
            return mac

        def set_link_status(net: Any, src: str, dst: str, status: str) -> None:
            announce = self._extend if status == "up" else self._change
            announce(f"sets the link {src}--{dst} {status}")
            set_link(net, src, dst, status)

        network.__init__ = create_network
        network.randMac = staticmethod(random_mac)
        network.start = start_network
        network.stop = lambda _: self._on_stop(Stop(current_place(), "stops its network", "stops"))
        network.configLinkStatus = set_link_status
        network.startTerms = self._omitting("terminal windows")
        network.ping = self._measuring("the ping test", 0.0)
        network.pingFull = self._measuring("the ping test", [])
        network.iperf = self._measuring("the iperf test", ["0 Mbits/sec"] * 2)
        network.runCpuLimitTest = self._measuring("the CPU test", [])
        mininet("cli").CLI.__init__ = lambda cli, *_, script=None, **__: self._open_cli(cli, script)

    def _open_cli(self, cli: object, script: object) -> None:
        for name in dir(cli):
            if name.startswith("do_") and getattr(cli, name).__module__ not in ("mininet.cli", "cmd"):
                self.recording.omit("the script's own CLI commands", name.removeprefix("do_"))
        if script is None:
            self._on_stop(Stop(current_place(), "opens the CLI"))
        self._journal.unknown(f"runs the CLI commands in {script}")
