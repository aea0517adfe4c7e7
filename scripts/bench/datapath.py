"""Count the recirculations, conntrack lookups and upcalls of TCP packets, beside OVN with the same rules.

All cases share one bridge. tests/support/switch/datapath_work.py defines the counts, which come from the
statistics of the datapath. OVN is compared if it is installed, or with the option --with-ovn.

Each ratio compares a handshake's passes through the datapath with its passes in the case `switch`.
The last line is one JSON object.
"""

import argparse
import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from scripts.bench.peers import ovn
from scripts.bench.peers.datapath_ovn import running_ovn
from tests.support.daemon.appctl import appctl
from tests.support.daemon.stack import running
from tests.support.scenarios.packet_paths import CASES, Case, topology
from tests.support.switch.datapath_work import Counts, Datapath, Work, silence

HEAD = "| Case | Controller | Request | Reply | Handshake | Upcalls: packet | First connection | Next ones |"


@contextmanager
def running_ours(cases: Sequence[Case]) -> Iterator[Datapath]:
    with running() as stack:
        file = stack.state_dir.with_name("paths.yaml")
        file.write_text(topology(cases))
        stack.apply(file)
        yield Datapath(partial(appctl, stack))


def count(datapath: Datapath, cases: Mapping[str, Case], show_flows: bool) -> dict[str, Counts]:
    silence(name for case in cases.values() for name in case.names)
    counts = {}
    for name, case in cases.items():
        counts[name] = datapath.count(*case.ends)
        for (match, actions), packets in sorted(datapath.statistics().packets.items()) if show_flows else ():
            print(f"{name}: {match}, packets:{packets}, actions:{actions}")
    return counts


def cell(value: Work | float) -> str:
    return f"{value.recirculations:g} / {value.lookups:g}" if isinstance(value, Work) else f"{value:g}"


def figures(prefix: str, counts: Counts) -> Iterator[tuple[str, float]]:
    for name, value in counts._asdict().items():
        if isinstance(value, Work):
            yield from ((f"{prefix}_{name}_{part}", number) for part, number in value._asdict().items())
        else:
            yield f"{prefix}_{name}", value


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--only", nargs="+", choices=CASES, default=list(CASES))
    parser.add_argument("--flows", action="store_true", help="also print the datapath flows of each case")
    asked = parser.parse_args()
    cases = {name: CASES[name] for name in ("switch", *asked.only)}
    kind = "system" if Path("/sys/module/openvswitch").exists() else "netdev"
    with running_ours(list(cases.values())) as datapath:
        results = {"vswitchctl": count(datapath, cases, asked.flows)}
    ovn_version = ovn.version()
    if ovn_version:
        with running_ovn(list(cases.values()), kind) as datapath:
            results["OVN"] = count(datapath, cases, asked.flows)

    print(f"The datapath is '{kind}'. A pair of numbers means recirculations / conntrack lookups.\n")
    print(HEAD, "| --- " * 8 + "|", sep="\n")
    found: dict[str, float | str] = {"datapath": kind, "ovn_version": ovn_version}
    for name in cases:
        for controller, counts in results.items():
            cells = [cell(value) for value in counts[name]._asdict().values()]
            print("|", " | ".join([name, controller, *cells]), "|")
            found |= figures(f"ovn_{name}" if controller == "OVN" else name, counts[name])
    passes = {name: 3 + counts.handshake.recirculations for name, counts in results["vswitchctl"].items()}
    ratios = {f"{name}_vs_switch": round(passes[name] / passes["switch"], 3) for name in list(cases)[1:]}
    print(json.dumps({"bench": "datapath", "figures": found, "ratios": ratios}))


if __name__ == "__main__":
    main()
