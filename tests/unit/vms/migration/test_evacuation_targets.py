"""Where guests of an evacuated host go."""

import json
from pathlib import Path

from tests.support.api.command_line import CommandLine
from tests.support.api.served_api import served_api
from tests.support.samples.moving_vm import topology
from vswitchctl.topology.queries.current_hosts import find_destination_hosts
from vswitchctl.vms.migration.evacuation_targets import assign_destinations


def test_guests_are_spread_over_the_hosts_that_can_take_them() -> None:
    goals = {"a": {"hv2", "hv3"}, "b": {"hv2"}, "c": {"hv2", "hv3"}, "d": {"hv2", "hv3"}, "e": set[str]()}
    assert assign_destinations(goals) == {"a": "hv3", "b": "hv2", "c": "hv2", "d": "hv3", "e": ""}


def test_a_guest_can_go_where_one_bridge_can_stand_in_for_its_own() -> None:
    assert find_destination_hosts(topology(), "db") == {"hv1", "hv2", "hv3"}
    hosts = {f"hv{n}": {"address": f"192.0.2.{n}"} for n in (1, 2, 3, 4)}
    assert find_destination_hosts(topology(hosts=hosts), "db") == {"hv1", "hv2", "hv3"}


def test_evacuate_says_what_could_not_go(tmp_path: Path) -> None:
    with served_api() as served:
        cli = CommandLine(served.socket, tmp_path)
        done = cli.run("evacuate", ".", "--to", "hv2", "--parallel", "3")
        assert done.code == 1
        header, went, stayed = (line.split(maxsplit=2) for line in done.out.splitlines())
        assert header == ["VM", "TO", "RESULT"]
        assert went == ["db", "hv2", "done, after 2.5 s (VM downtime: 31 ms)"]
        assert " ".join(stayed) == "old no host has a bridge for it"
        ends = json.loads(cli.run("evacuate", ".", "--json").out)
        assert [one["phase"] for one in ends] == ["done", "failed"]
