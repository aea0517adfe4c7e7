"""Runs OVN on one host, so that the benchmarks can compare with it if it is installed.

A private Open vSwitch, both databases, ovn-northd and ovn-controller start as with ovn-ctl(8), but in one
directory. They are taken from the PATH, where the launcher's option --with-ovn puts the newest ones.
"""

import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, cast

from scripts.bench.helpers.estate import GROUP, NETWORKS, RULES, groups, rules

BRIDGE = "br-int"
PROGRAMS = ("ovn-nbctl", "ovn-northd", "ovn-controller")
SHARED = Path(shutil.which(PROGRAMS[0]) or "/usr/bin/").parents[1] / "share/ovn"
SCHEMAS = {
    "conf": "/usr/share/openvswitch/vswitch.ovsschema",
    "nb": f"{SHARED}/ovn-nb.ovsschema",
    "sb": f"{SHARED}/ovn-sb.ovsschema",
}
SOCKETS = {"conf": "db.sock", "nb": "ovnnb_db.sock", "sb": "ovnsb_db.sock"}
"""The names under which the commands look for the sockets of the databases."""

SIDES = {"in": ("to-lport", "outport"), "out": ("from-lport", "inport")}
"""OVN's name for each direction of a rule, and the field that holds the rule's port."""

SECONDS = 300
STOP_SECONDS = 10
PER_CALL = 500
"""The most commands in one call of ovn-nbctl or ovs-vsctl, because execve(2) limits the arguments."""


def version() -> str:
    """Print the version of OVN on standard error and return it, or return '' if there is no OVN."""
    if any(shutil.which(program) is None for program in PROGRAMS):
        print(
            "OVN is not compared; to download it, put --with-ovn after the benchmark's name", file=sys.stderr
        )
        return ""
    said = subprocess.run(["ovn-controller", "--version"], capture_output=True, text=True, check=True).stdout
    number = said.splitlines()[0].split()[-1]
    print(f"comparing with OVN {number}", file=sys.stderr, flush=True)
    return number


class Ovn:
    """An instance of OVN, which runs in the new `directory` from `start` until `stop`.

    `prefix` is put before each command to run it on the right host. With `dummy`, Open vSwitch simulates the
    devices, which allows thousands of ports.
    """

    def __init__(self, directory: Path, prefix: Sequence[str] = (), *, dummy: bool = False) -> None:
        self.database = f"unix:{directory}/db.sock"
        self.directory = directory
        self._prefix = prefix
        self._dummy = dummy
        places = [f"{whose}_{what}" for whose in ("OVS", "OVN") for what in ("RUNDIR", "DBDIR", "LOGDIR")]
        self.environment = os.environ | dict.fromkeys(places, str(directory))
        self._daemons: list[subprocess.Popen[bytes]] = []

    def run(self, *argv: str, check: bool = True) -> str:
        done = subprocess.run(
            [*self._prefix, *argv],
            env=self.environment,
            capture_output=True,
            text=True,
            timeout=SECONDS,
            check=False,
        )
        if done.returncode and check:
            sys.exit(f"bench/ovn: {' '.join(argv)[:200]}: exit code {done.returncode}: {done.stderr}")
        return done.stdout

    def vsctl(self, *commands: Sequence[str]) -> str:
        """Run commands of ovs-vsctl in one transaction, and wait until ovs-vswitchd has applied it."""
        return self.run("ovs-vsctl", *_joined(commands))

    def nbctl(self, *commands: Sequence[str], wait: bool = True) -> str:
        """Run commands of ovn-nbctl in one transaction. With `wait`, return when the host has the flows."""
        return self.run("ovn-nbctl", *(["--wait=hv"] if wait else []), *_joined(commands))

    def start(self) -> None:
        """Start all parts of OVN for a single host."""
        self.start_central()
        self.start_host(self, "bench", "127.0.0.1")

    def start_central(self) -> None:
        """Start the northbound database, the southbound database and ovn-northd."""
        self._start_database("nb")
        self._start_database("sb")
        self.start_daemon("ovn-northd")

    def _start_database(self, name: str) -> None:
        self.run("mkdir", "-p", str(self.directory))
        file = f"{self.directory}/{name}.db"
        socket = f"unix:{self.directory}/{SOCKETS[name]}"
        self.run("ovsdb-tool", "create", file, SCHEMAS[name])
        self.start_daemon(
            "ovsdb-server", f"--unixctl={self.directory}/{name}.ctl", f"--remote=p{socket}", file
        )
        database = self.run("ovsdb-tool", "db-name", file).strip()
        self.run("ovsdb-client", "wait", socket, database, "connected")

    def keep_nbctl_connected(self) -> None:
        """Let later calls of ovn-nbctl use one replica of the database (Daemon Mode in ovn-nbctl(8))."""
        control = f"{self.directory}/nbctl.ctl"
        self.run("ovn-nbctl", "--detach", "--no-leader-only", "-vconsole:off", "-u", control)
        self.environment["OVN_NB_DAEMON"] = control

    def start_host(
        self, central: Ovn, name: str, address: str, southbound: str = "", tls_options: Sequence[str] = ()
    ) -> None:
        """Start Open vSwitch and ovn-controller, and connect them to the databases of `central`.

        With `southbound`, ovn-controller uses these addresses instead of the Unix socket.
        """
        self.environment["OVN_NB_DB"] = f"unix:{central.directory}/{SOCKETS['nb']}"
        self._start_database("conf")
        self.run("ovs-vsctl", "--no-wait", "--retry", "init")
        self.start_daemon("ovs-vswitchd", *(["--enable-dummy=override"] if self._dummy else []))
        datapath = "dummy" if self._dummy else "netdev"
        here = {
            "system-id": name,
            "ovn-remote": southbound or f"unix:{central.directory}/{SOCKETS['sb']}",
            "ovn-encap-type": "geneve",
            "ovn-encap-ip": address,
            "ovn-bridge-datapath-type": datapath,
        }
        settings = [f"external_ids:{key}={json.dumps(value)}" for key, value in here.items()]
        self.vsctl(
            ("set", "Open_vSwitch", ".", *settings),
            ("add-br", BRIDGE),
            ("set", "Bridge", BRIDGE, "fail_mode=secure", f"datapath_type={datapath}"),
        )
        # As with ovn-ctl, a monitor restarts the controller if it crashes.
        self.start_daemon("ovn-controller", "--monitor", "--pidfile", *tls_options)
        self.run("ovn-nbctl", "--no-leader-only", "--wait=hv", "sync")

    def _stop_controller(self) -> None:
        self.run("ovn-appctl", "-t", "ovn-controller", "exit", "--restart", check=False)
        _end(self._daemons.pop())

    def flows(self) -> int:
        argv = ("ovs-ofctl", "-O", "OpenFlow15", "dump-aggregate", BRIDGE)
        return int(re.findall(r"flow_count=(\d+)", self.run(*argv))[0])

    def start_daemon(self, program: str, *arguments: str) -> None:
        """Start a program that runs until `stop`."""
        argv = [*self._prefix, program, *arguments, "-vconsole:off"]
        self._daemons.append(subprocess.Popen(argv, env=self.environment))

    def stop(self) -> None:
        control = self.environment.pop("OVN_NB_DAEMON", "")
        if control:
            self.run("ovn-appctl", "-t", control, "exit", check=False)
        if self._daemons and "ovn-controller" in cast("list[str]", self._daemons[-1].args):
            self._stop_controller()
        for daemon in reversed(self._daemons):
            _end(daemon)

    def networks(self, count: int, ports: Iterable[tuple[str, str, str]]) -> None:
        """Create logical switches, and spread ports over them, each with a name, a MAC and IP addresses."""
        commands: list[Sequence[str]] = [("ls-add", f"net{number}") for number in range(count)]
        for number, (name, mac, ip) in enumerate(ports):
            commands += [
                ("lsp-add", f"net{number % count}", name),
                ("lsp-set-addresses", name, f"{mac} {ip}"),
                ("lsp-set-port-security", name, f"{mac} {ip}"),
            ]
        for begin in range(0, len(commands), PER_CALL):
            self.nbctl(*commands[begin : begin + PER_CALL], wait=False)

    def plug(self, devices: Iterable[str]) -> None:
        """Add devices to the bridge as the logical ports of the same names, and wait until all work."""
        found = list(devices)
        commands = [
            ("add-port", BRIDGE, name, "--", "set", "Interface", name, f"external_ids:iface-id={name}")
            for name in found
        ]
        for begin in range(0, len(commands), PER_CALL):
            self.vsctl(*commands[begin : begin + PER_CALL])
        self.nbctl(("sync",))
        self.run(
            "ovn-nbctl", f"--timeout={SECONDS}", "wait-until", "Logical_Switch_Port", found[-1], "up=true"
        )


def _end(daemon: subprocess.Popen[bytes]) -> None:
    # A monitor ends with its child, whereas killing it would leave the child behind.
    if "--monitor" not in cast("list[str]", daemon.args):
        daemon.terminate()
    try:
        daemon.wait(STOP_SECONDS)
    except subprocess.TimeoutExpired:
        daemon.kill()
        daemon.wait()


def _joined(commands: Iterable[Sequence[str]]) -> list[str]:
    return [word for command in commands for word in ("--", *command)]


class Estate:
    """The topology of `estate.py` in OVN, with address sets and the ACLs of port groups."""

    def __init__(self, ovn: Ovn, ports: int) -> None:
        self._ovn = ovn
        names = [f"p{number}" for number in range(ports)]
        ovn.networks(NETWORKS, ((name, _mac(number), _ips(number)) for number, name in enumerate(names)))
        for network in range(NETWORKS):
            ovn.nbctl(*_policy(network, names), wait=False)
        ovn.plug(names)

    def change(self, port: int) -> None:
        """Change the port in the last rule of a network's ACL."""
        last = rules(3, port)[-1]
        self._ovn.nbctl(
            *(
                ("set", "ACL", f"acl3-{RULES - 1}-{version}", f"match={json.dumps(match)}")
                for version, match in _matches(3, last).items()
            )
        )

    def ask(self) -> None:
        """Call ovn-nbctl without changing anything."""
        self._ovn.run("ovn-nbctl", "get", "NB_Global", ".", "nb_cfg")


def _mac(number: int) -> str:
    return f"52:54:00:00:{number >> 8:02x}:{number & 255:02x}"


def _ips(number: int) -> str:
    network = number % NETWORKS
    host = number // NETWORKS
    return f"10.{network}.{host // 250}.{host % 250 + 2} fd00:{network}::{host + 2:x}"


def _policy(network: int, names: Sequence[str]) -> Iterator[Sequence[str]]:
    """Yield the commands for a network's port group, address sets and ACLs, which deny by default."""
    members = names[network::NETWORKS]
    yield "pg-add", f"pg{network}", *members
    servers = [_ips(int(name[1:])).split() for name in members[:GROUP]]
    offices = dict(groups(network, 0))[f"offices{network}"]["addresses"]
    for name, addresses in (
        (f"servers{network}_ip4", [ip4 for ip4, _ in servers]),
        (f"servers{network}_ip6", [ip6 for _, ip6 in servers]),
        (f"offices{network}_ip4", offices),
    ):
        yield "create", "Address_Set", f"name={name}", f"addresses={json.dumps(addresses)}"
    for number, rule in enumerate(rules(network)):
        action = {"allow": "allow-related", "deny": "drop", "reject": "reject"}[rule["action"]]
        for version, match in _matches(network, rule).items():
            name = f"acl{network}-{number}-{version}"
            yield f"--name={name}", *_acl(network, rule["direction"], 1000 - number, match, action)
            yield "set", "ACL", name, "log=false"  # ovn-nbctl turns logging on for a named ACL.
    for direction in SIDES:
        yield _acl(network, direction, 1, f"{SIDES[direction][1]} == @pg{network}", "drop")


def _acl(network: int, direction: str, priority: int, match: str, action: str) -> Sequence[str]:
    return "--type=port-group", "acl-add", f"pg{network}", SIDES[direction][0], str(priority), match, action


def _matches(network: int, rule: Mapping[str, Any]) -> dict[str, str]:
    """Return a rule of `estate.py` as a match of ovn-nb(5) for each IP version.

    With one match for both versions, OVN would create a flow for every pair of a port and an address.
    """
    inward = rule["direction"] == "in"
    peer, field = (rule["from"], "src") if inward else (rule["to"], "dst")
    if isinstance(peer, str):
        found = {"ip4": "", "ip6": ""} if peer == "any" else {"ip4": peer}
    elif "network" in peer:
        found = {"ip4": f"10.{network}.0.0/16", "ip6": f"fd00:{network}::/64"}
    else:
        versions = ("ip4", "ip6") if peer["group"].startswith("servers") else ("ip4",)
        found = {version: f"${peer['group']}_{version}" for version in versions}
    side = f"{SIDES[rule['direction']][1]} == @pg{network}"
    ports = " || ".join(_ports(f"{rule['protocol']}.dst", str(one)) for one in rule["ports"])
    return {
        version: f"{side} && {f'{version}.{field} == {address}' if address else version} && ({ports})"
        for version, address in found.items()
    }


def _ports(field: str, ports: str) -> str:
    first, _, last = ports.partition("-")
    return f"({field} >= {first} && {field} <= {last})" if last else f"{field} == {first}"
