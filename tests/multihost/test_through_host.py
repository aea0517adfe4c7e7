"""The endpoints of a cluster share one exit host, which keeps them away from all hosts."""

import json
import sys

import pytest

from tests.support.lab.exit_host import (
    NODE,
    check_hosts_are_closed,
    check_migrations,
    check_paths,
    lab_provider,
    namespace,
    topology_text,
)
from tests.support.lab.labs import Lab
from tests.support.scenarios.rented_server import FAR4, PEER, datagrams_that_arrive

pytestmark = pytest.mark.both_datapaths

HOSTS = "hv1", "hv2", "hv3"
RELEASE_TABLE = "from vswitchctl.daemon.launch import release_exit_table; release_exit_table()"


def test_connections_survive_migrations_and_the_hosts_stay_closed(tmp_path):
    file = tmp_path / "exit.yaml"
    file.write_text(topology_text(HOSTS, "hv1", "hv2"))
    with Lab(file).running() as lab, lab_provider(lab, "hv1") as provider:
        check_paths(lab, provider, "hv2")
        assert json.loads(lab.run("hv3", "vswitchctl", "verify", "exit", "--json"))["differences"] == []
        trace = " ".join(lab.run("hv3", "vswitchctl", "trace", NODE, FAR4).split())
        assert "tunnel" in trace and "Host hv1 forwards it" in trace
        check_migrations(lab, provider, "hv2", "hv1", "hv3")
        lab.run("hv1", "vswitchctl", "status")

        cluster_address = next(one["address"] for one in lab.api("hv1", "/hosts") if one["name"] == "hv2")
        flows = lab.run("hv1", "vswitchctl", "flows", "out-hv1", "--table", "exit_guard")
        assert cluster_address.partition(":")[0] in flows
        lab.ok("fail", "daemon", "hv1")
        lab.run("hv1", sys.executable, "-c", RELEASE_TABLE)
        lab.run("hv1", "nft", "flush", "ruleset")
        assert "exit" not in lab.run("hv1", "nft", "list", "tables")
        check_hosts_are_closed(lab, HOSTS, "hv3")
        assert datagrams_that_arrive(namespace(lab, "hv3", NODE), provider, PEER) == {PEER}
        lab.ok("heal")
        check_paths(lab, provider, "hv3")
