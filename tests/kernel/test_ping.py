"""`vswitchctl ping` on a kernel that has netem, and the default limit of 1,024 neighbours."""

import json
from pathlib import Path

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.samples.flat_lan import flat_lan


def test_the_round_trip_time_is_that_of_a_slow_link(stack: Stack, tmp_path: Path) -> None:
    topology = flat_lan(2)
    topology["links"][0]["emulate"] = {"delay": "600ms"}
    (tmp_path / "t.json").write_text(json.dumps(topology))
    stack.apply(tmp_path / "t.json")
    (result,) = stack.json("ping", "h1", "h2")["results"]
    assert all(1200 <= time < 1800 for time in result["round_trips_ms"]), result


def count_overflows() -> int:
    words = run("ip", "-s", "-4", "ntable", "show").split()
    return int(words[words.index("table_fulls") + 1])


def test_all_pairs_need_more_neighbours_than_the_kernel_holds(stack: Stack, tmp_path: Path) -> None:
    (tmp_path / "t.json").write_text(json.dumps(flat_lan(40)))
    stack.apply(tmp_path / "t.json")
    overflows = count_overflows()
    assert "1560 pairs: 1560 replied" in stack.cli("ping", "--all", "--timeout", "6").replace(",", "")
    for number in range(1, 41):
        run("ip", "netns", "exec", f"h{number}", "sysctl", "net.ipv4.icmp_echo_ignore_all=1")
    printed = stack.cli("ping", "--all", "--timeout", "1", code=1)
    assert "1560 pairs: 1560 got no reply" in printed.replace(",", "")
    assert count_overflows() == overflows
