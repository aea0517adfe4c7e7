"""Compare a live migration under traffic with vswitchctl and with a usual setup of Open vSwitch.

A lab has two hypervisors with libvirt and QEMU, and a third host with the VM's peer. In each round,
`virsh migrate --live` moves the same VM in three setups:

plain  Learning bridges with VXLAN and a hand-written stateful ACL.
ours   vswitchctl.
bare   vswitchctl, but the transferred connections are deleted when the VM resumes.

The peer pings the VM every millisecond, and sends on four connections that the VM has opened and leaves idle.
Three further connections use NAT. OVN is not compared. The option --others declares further VMs on all three
hosts, which do not run. With --encrypted, the memory is tunnelled through TLS, as by `vswitchctl migrate`.

gap_added_ms           The time between sending the last packet that reached the VM on one host and the first
                       that reached it on the other, minus the VM's pause on QEMU's clock.
gap_vs_plain_ovs       The ratio of that time to the same with plain Open vSwitch.
redirected_ms          The time from the start of the pause until packets go to the other host.
control_cpu_ms         The CPU time of the daemons and databases of all hosts during the pause.
duplicates             The number of packets that arrived twice.
connections_*          The connections of all rounds. translated_* counts those with NAT. One that does
                       not resume in about two seconds is late, or lost if it stays silent for 30 more.
switch_phase_ms_10000  The time to transfer the last changes of 10,000 connections, from conntrack.py.

The times are medians. The last line is one JSON object, unless --table prints a table instead. The option
--only-ours prints the table without the other setups, for long runs that look for a rare loss.
"""

import argparse
import json
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from statistics import median

import yaml
from rich.box import SIMPLE_HEAD
from rich.console import Console
from rich.table import Table

from scripts.bench.helpers.moving import (
    ADDRESS,
    KINDS,
    PEER,
    PROBE_MS,
    TRANSLATED,
    Move,
    Pauses,
    Way,
    at_peer,
    moved,
)
from scripts.bench.peers import plain
from tests.support.migration.guests import GuestLab

WAYS = {
    "plain": plain.WAY,
    "ours": Way("guest", "52:54:00:aa:00:01", "peer", translated=True),
    "bare": Way("guest", "52:54:00:aa:00:01", "peer", carried=False, translated=True),
}
HOSTS = ("hv1", "hv2")


def declare_others(lab: GuestLab, count: int) -> None:
    """Apply the topology with `count` further VMs in a separate network."""
    document = yaml.safe_load(lab.file.read_text())
    document["networks"]["others"] = {"tenant": "red", "subnets": ["10.64.0.0/16"]}
    for number in range(count):
        name = f"other{number}"
        mac = f"52:54:00:bb:{number >> 8:02x}:{number & 255:02x}"
        nic = {"network": "others", "ip": "auto", "acls": "opens"}
        document["nodes"][name] = {"kind": "vm", "tenant": "red", "domain": name, "interfaces": {mac: nic}}
        document["links"].append({"ends": [f"{name}:{mac}", f"br-{number % 3 + 1}"]})
    with tempfile.NamedTemporaryFile("w", suffix=".yaml") as file:
        yaml.safe_dump(document, file)
        lab.run(PEER, "vswitchctl", "apply", file.name, "--yes")


def measured(
    ways: Mapping[str, Way], rounds: int, others: int, screen: Console
) -> Mapping[str, Sequence[Move]]:
    """Run the migrations, and return them by the name of their setup."""
    lab = GuestLab(Path(__file__).with_suffix(".yaml"))
    found: dict[str, list[Move]] = {name: [] for name in ways}
    with screen.status("two hypervisors and a third host start") as status:
        try:
            lab.up("--libvirt")
            if others:
                declare_others(lab, others)
            plain.lay(lab)
            for address in ("203.0.113.1", "203.0.113.2"):
                lab.run(PEER, "ip", "-n", "outside", "address", "add", f"{address}/32", "dev", "lo")
            status.update("the guests boot")
            for way in {way.domain: way for way in ways.values()}.values():
                lab.define(HOSTS[0], way.domain, way.mac, f"{ADDRESS}/24", way.bridge)
                lab.boot(HOSTS[0], way.domain)
            with (
                Pauses(lab, HOSTS) as pauses,
                at_peer(lab, "peer", "streams.py"),
                at_peer(lab, "plain", "streams.py"),
                at_peer(lab, "outside", "outside.py", "198.51.100.10", "8080"),
            ):
                at = dict.fromkeys((way.domain for way in ways.values()), 0)
                for number in range(rounds):
                    for name, way in ways.items():
                        status.update(f"round {number + 1} of {rounds}: {name}")
                        source, at[way.domain] = at[way.domain], 1 - at[way.domain]
                        found[name].append(moved(lab, pauses, way, HOSTS[source], HOSTS[1 - source]))
        finally:
            status.update("all of it goes away")
            lab.end_guests()
            lab.down()
    return found


ROWS: Mapping[str, Callable[[Sequence[Move]], str]] = {
    "pause (downtime)": lambda moves: _ms(one.pause for one in moves),
    "gap at the switch-over": lambda moves: _ms(one.gap for one in moves),
    "added by the network": lambda moves: _ms(one.added for one in moves),
    "pings lost in the pause": lambda moves: f"{median(one.lost_paused for one in moves):.0f}",
    "pings lost outside it": lambda moves: f"{median(one.lost - one.lost_paused for one in moves):.0f}",
    "duplicate packets": lambda moves: str(sum(one.duplicates for one in moves)),
    "connections that survive": lambda moves: _survived(moves, KINDS),
    "through a floating IP": lambda moves: _survived(moves, TRANSLATED[:1]),
    "through source NAT": lambda moves: _survived(moves, TRANSLATED[1:2]),
    "through a port forward": lambda moves: _survived(moves, TRANSLATED[2:]),
    "late connections": lambda moves: "–" if moves[0].late is None else str(_late(moves)),
    "lost connections": lambda moves: "–" if moves[0].late is None else str(_lost(moves)),
}


def _ms(values: Iterable[float]) -> str:
    return f"{median(values):.0f} ms"


def _late(moves: Sequence[Move]) -> int:
    return sum(len(one.late or ()) for one in moves)


def _lost(moves: Sequence[Move]) -> int:
    survived, opened = _connections(moves, (*KINDS, *TRANSLATED))
    return opened - survived - _late(moves)


def _survived(moves: Sequence[Move], kinds: Sequence[str]) -> str:
    survived, opened = _connections(moves, kinds)
    return f"{survived} of {opened}" if opened else "–"


def _connections(moves: Sequence[Move], kinds: Sequence[str]) -> tuple[int, int]:
    return (
        sum(kind in kinds for one in moves for kind in one.survived),
        sum(kind in kinds for one in moves for kind in one.opened),
    )


def table(found: Mapping[str, Sequence[Move]]) -> Table:
    """Return the results as a table for the terminal."""
    columns = {
        "plain": "plain Open vSwitch",
        "ours": "vswitchctl",
        "bare": "without transfer",
    }
    view = Table(title="Live migration under traffic", title_justify="left", box=SIMPLE_HEAD)
    view.add_column(f"medians of {len(found['ours'])}", no_wrap=True)
    for name in found:
        view.add_column(columns[name], justify="right")
    for row, text in ROWS.items():
        view.add_row(row, *(text(moves) for moves in found.values()))
    return view


def figures(found: Mapping[str, Sequence[Move]]) -> dict[str, float]:
    """Return the results as figures for the JSON output."""
    added = {name: median(one.added for one in moves) for name, moves in found.items()}
    survived, total = _connections(found["ours"], KINDS)
    translated, all_translated = _connections(found["ours"], TRANSLATED)
    return {
        "gap_added_ms": round(added["ours"], 1),
        "gap_vs_plain_ovs": round(added["ours"] / max(added["plain"], PROBE_MS), 2),
        "redirected_ms": round(median(one.redirected for one in found["ours"]), 1),
        "packets_lost": median(one.lost for one in found["ours"]),
        "duplicates": sum(one.duplicates for one in found["ours"]),
        "connections_survived": survived,
        "connections_total": total,
        "connections_late": _late(found["ours"]),
        "connections_lost": _lost(found["ours"]),
        "translated_survived": translated,
        "translated_total": all_translated,
        "copying_ms": round(median(one.copying for one in found["ours"]), 1),
        "pause_ms": round(median(one.pause for one in found["ours"]), 1),
        "control_cpu_ms": round(median(one.control for one in found["ours"]), 1),
        "plain_pause_ms": round(median(one.pause for one in found["plain"]), 1),
        **{f"{name}_gap_added_ms": round(added[name], 1) for name in ("plain", "bare")},
        **{f"{name}_connections_survived": _connections(found[name], KINDS)[0] for name in ("plain", "bare")},
    }


def switch_phase() -> float:
    """Return the milliseconds that the benchmark `conntrack` measures for a VM's pause."""
    argv = [sys.executable, "-m", "scripts.bench.conntrack", "--rounds", "3"]
    done = subprocess.run(argv, stdout=subprocess.PIPE, text=True, check=True)
    return float(json.loads(done.stdout.splitlines()[-1])["figures"]["last_ms_10000"])


def main() -> None:
    arguments = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    arguments.add_argument("--rounds", type=int, default=5)
    arguments.add_argument("--others", type=int, default=0)
    arguments.add_argument("--table", action="store_true")
    arguments.add_argument("--only-ours", action="store_true")
    arguments.add_argument("--encrypted", action="store_true")
    chosen = arguments.parse_args()
    ways = {"ours": WAYS["ours"]} if chosen.only_ours else WAYS
    ways = {name: way._replace(encrypted=chosen.encrypted) for name, way in ways.items()}
    found = measured(ways, chosen.rounds, chosen.others, Console(stderr=True))
    if chosen.table or chosen.only_ours:
        Console().print(table(found))
        _, opened = _connections(found["ours"], (*KINDS, *TRANSLATED))
        lost = _lost(found["ours"])
        if lost:
            sys.exit(f"The check failed: with vswitchctl, {lost} of {opened} connections were lost.")
        print(f"The check passed: with vswitchctl, all {opened} connections survived.")
        return
    for name, moves in found.items():
        print(name, *moves, sep="\n  ")
    told = {**figures(found), "switch_phase_ms_10000": switch_phase()}
    ratios = {"pause_vs_plain": round(told["pause_ms"] / told["plain_pause_ms"], 3)}
    print(json.dumps({"bench": "migration", "figures": told, "ratios": ratios}))


if __name__ == "__main__":
    main()
