"""Builds the network of a `Topo` from the options of `mn`. Their names are those in Mininet's bin/mn."""

from collections.abc import Mapping
from functools import partial
from typing import Any

from vswitchctl.errors import UserError
from vswitchctl.topology.formats.mininet_import.installed import mininet
from vswitchctl.topology.formats.mininet_import.recording import Request


def start_topo(request: Request, names: Mapping[str, Any]) -> None:
    """Start the Topo that the request selects. `names` are the variables of the user's file."""
    node = mininet("node")
    link = mininet("link")
    switches = dict.fromkeys(("default", "ovs", "ovsk"), node.OVSSwitch)
    switches.update(ovsbr=node.OVSBridge, user=node.UserSwitch, lxbr=mininet("nodelib").LinuxBridge)
    links = {"default": link.Link, "tc": link.TCLink, "tcu": link.TCULink, "ovs": link.OVSLink}
    own = own_topos(names)
    topo = request.topo or _only_topo(request.script, own)
    make_topo = _select("--topo", topo, _shapes() | own)
    make_switch = _select("--switch", request.switch or "default", switches | _table(names, "switches"))
    make_link = _select("--link", request.link or "tc", links | _table(names, "links"))
    net = mininet("net").Mininet(
        topo=make_topo(),
        switch=make_switch,
        link=make_link,
        controller=partial(node.RemoteController, ip=""),
        ipBase=request.ipbase or "10.0.0.0/8",
        autoSetMacs=request.mac,
        autoStaticArp=request.arp,
    )
    net.start()


def own_topos(names: Mapping[str, Any]) -> dict[str, Any]:
    return _table(names, "topos") or _topo_classes(names)


def _shapes() -> dict[str, Any]:
    topo = mininet("topo")
    topolib = mininet("topolib")
    return {
        "minimal": topo.MinimalTopo,
        "single": topo.SingleSwitchTopo,
        "reversed": topo.SingleSwitchReversedTopo,
        "linear": topo.LinearTopo,
        "tree": topolib.TreeTopo,
        "torus": topolib.TorusTopo,
    }


def _table(names: Mapping[str, Any], name: str) -> dict[str, Any]:
    table = names.get(name)
    return table if isinstance(table, dict) else {}


def _topo_classes(names: Mapping[str, Any]) -> dict[str, Any]:
    base = mininet("topo").Topo
    return {
        name: value
        for name, value in names.items()
        if isinstance(value, type) and issubclass(value, base) and value.__module__ == names["__name__"]
    }


def _only_topo(script: str, topos: Mapping[str, Any]) -> str:
    if not topos:
        raise UserError(
            f"{script} neither builds a Mininet() nor defines a Topo",
            "give the file that you run with python3 or with 'mn --custom'",
        )
    if len(topos) > 1:
        raise UserError(f"{script} defines several topologies", f"choose one with --topo: {', '.join(topos)}")
    return next(iter(topos))


def _select(option: str, text: str, choices: Mapping[str, Any]) -> Any:
    """Return the constructor that a text such as 'tree,2,fanout=3' describes."""
    name, arguments, keywords = mininet("util").splitArgs(text)
    if name not in choices:
        raise UserError(f"{option} has the unknown value '{name}'", f"choose one of: {', '.join(choices)}")
    return lambda *first, **own: choices[name](*first, *arguments, **(keywords | own))
