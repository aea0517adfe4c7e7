"""Describes the Mininet objects of a script as plain data."""

import re
from dataclasses import replace
from pathlib import PurePath
from typing import Any, Final

from vswitchctl.topology.formats.mininet_import.installed import mininet
from vswitchctl.topology.formats.mininet_import.recorder import SHAPING, Recorder
from vswitchctl.topology.formats.mininet_import.recording import Port, Recording, Switch

_LEARNING_CONTROLLERS: Final = ("controller", "ovs-controller", "test-controller", "ovs-testcontroller")
"""The programs of Mininet's default controllers, which make each switch learn MAC addresses."""

_KNOWN_PARAMETERS: Final = frozenset({
    *SHAPING, "cls", "cores", "cpu", "defaultRoute", "ifconfig", "inNamespace", "ip", "isSwitch", "key", "lo",
    "mac", "privateDirs", "use_htb",
})  # fmt: skip
"""The parameters of nodes and interfaces that are carried over, or that have a note of their own."""


def describe_network(recorder: Recorder) -> None:
    """Add the nodes and links, as they are now, to the recording."""
    recording = recorder.recording
    for node in recorder.nodes.values():
        _add_node(recorder, node)
    nodes = {recorder.nodes[name] for name in (*recording.hosts, *recording.switches)}
    for link in recorder.links:
        ends = (link.intf1, link.intf2)  # They are None in a deleted link.
        if not all(end is not None and end.node in nodes and end in end.node.ports for end in ends):
            continue
        unused = [end.name for end in ends if _is_unused(recorder, end)]
        if unused:
            recording.omit("a link whose port is down or not attached to its switch", unused[0])
        else:
            recording.links.append((_port(recorder, link.intf1), _port(recorder, link.intf2)))


def forget_random_macs(recorder: Recorder) -> None:
    """Leave out the MAC addresses that Mininet has chosen, except for those that a command relies on."""
    unused = set(recorder.random_macs)
    for step in recorder.recording.steps:
        unused.difference_update(re.findall(r"\w\w(?::\w\w){5}", step.text))
    for link in recorder.recording.links:
        for port in link:
            if port.mac in unused:
                port.mac = None


def _is_unused(recorder: Recorder, interface: Any) -> bool:
    if not interface.params.get("up", True) and not interface.IP():
        return True
    return interface.node in recorder.controllers and interface not in recorder.attached


def _omit_unknown_parameters(recording: Recording, owner: Any) -> None:
    """List the parameters that neither the import nor a class of the script has taken."""
    if type(owner).__module__ in ("mininet.node", "mininet.link"):
        for name in owner.params:
            if name not in _KNOWN_PARAMETERS:
                recording.omit(f"the parameter '{name}'", owner.name)


def _add_node(recorder: Recorder, node: Any) -> None:
    recording = recorder.recording
    kinds = mininet("node")
    if isinstance(node, kinds.Controller):
        if PurePath(node.command).name not in _LEARNING_CONTROLLERS:
            recording.omit(f"the start of the controller '{node.command} {node.cargs}'", node.name)
        if node.intfs:
            recording.omit("the links of a controller", node.name)
    elif isinstance(node, kinds.Switch):
        recording.switches[node.name] = _switch(recorder, node)
        _omit_switch_settings(recording, node)
    elif node.inNamespace:
        recording.hosts.append(node.name)
        if isinstance(node, mininet("nodelib").NAT):
            recording.omit("the forwarding and the address translation of a NAT node", node.name)
    else:
        recording.omit("a node outside a namespace, such as one for NAT, and its links", node.name)
    _omit_unknown_parameters(recording, node)
    if node.privateDirs:
        recording.remark(
            "only the saved commands see private directories, and 'ip netns exec' does not", node.name
        )
    if node.params.get("cpu") not in (None, -1) or node.params.get("cores") is not None:
        recording.omit("the CPU limit", node.name)
    for interface in node.intfList():
        if interface.link is None and interface.name != "lo":
            recording.omit(f"the device {interface.name} of the computer", node.name)


def _switch(recorder: Recorder, node: Any) -> Switch:
    controllers = recorder.controllers.get(node, recorder.net.controllers if recorder.net else [])
    protocols = getattr(node, "protocols", None) or ""
    switch = Switch(str(node.dpid), str(protocols), "learning", "")
    if node not in recorder.controllers:
        recorder.recording.remark("the script does not start these switches in a known way", node.name)
        switch.forwarding = "nothing"
    if isinstance(node, mininet("nodelib").LinuxBridge):
        return switch
    is_standalone = getattr(node, "failMode", "") == "standalone"
    addresses = [_address(controller) for controller in controllers if not _only_learns(controller)]
    if addresses:
        switch.forwarding = "controller"
        switch.controller, *others = dict.fromkeys(addresses)
        for address in others:
            recorder.recording.omit(f"the further controller {address}", node.name)
        if is_standalone:
            recorder.recording.omit("the fail mode 'standalone'", node.name)
    elif recorder.running_controllers.isdisjoint(controllers):
        switch.is_standalone = is_standalone
        if not is_standalone:
            switch.forwarding = "nothing"
    return switch


def _only_learns(controller: Any) -> bool:
    has_own_start = type(controller).start is not mininet("node").Controller.start
    return not has_own_start and PurePath(controller.command).name in _LEARNING_CONTROLLERS


def _address(controller: Any) -> str:
    return f"{controller.protocol}:{controller.ip}:{controller.port}" if controller.ip else ""


def _omit_switch_settings(recording: Recording, node: Any) -> None:
    if not isinstance(node, mininet("node").OVSSwitch):
        recording.omit(f"the type {type(node).__name__}, which Open vSwitch replaces", node.name)
    for setting in ("stp", "inband", "listenPort", "opts"):
        if getattr(node, setting, None):
            recording.omit(f"the setting '{setting}'", node.name)


def _port(recorder: Recorder, interface: Any) -> Port:
    if not isinstance(interface, mininet("link").TCIntf) and any(map(interface.params.get, SHAPING)):
        recorder.recording.omit("link parameters, which Mininet also ignores without TCLink", interface.name)
    _omit_unknown_parameters(recorder.recording, interface)
    return replace(recorder.ports[interface])
