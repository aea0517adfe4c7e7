"""The learned addresses and the connections of a DNS rule follow a namespace to other hosts."""

import json

import pytest

from tests.support.lab.dns_rules import NAME, SERVICE, check_migrations, topology_text, update_servers
from tests.support.lab.exit_host import NODE, namespace
from tests.support.lab.labs import Lab
from tests.support.scenarios.changing_resolver import ChangingResolver, look_up
from tests.support.scenarios.rented_server import ask
from tests.support.waiting import until

pytestmark = pytest.mark.both_datapaths

HOSTS = "hv1", "hv2", "hv3"


def test_addresses_and_connections_follow_a_migration(tmp_path):
    file = tmp_path / "names.yaml"
    file.write_text(topology_text(HOSTS, "hv1", "hv2"))
    resolver = ChangingResolver()
    with Lab(file).running() as lab, update_servers(lab, HOSTS, "hv1", resolver) as provider:
        addresses = check_migrations(lab, provider, "hv2", "hv3", "hv1", "hv2")
        views = json.loads(lab.run("hv3", "vswitchctl", "acls", "--names", "--json"))
        assert {view["answer"] for view in views if view["host"] == "hv2"} == set(addresses)
        trace = " ".join(lab.run("hv3", "vswitchctl", "trace", NODE, NAME, "--tcp", "80").split())
        assert "allowed by rule 1 of ACL updates" in trace
        lab.run("hv1", "vswitchctl", "status")

        # The provider stands in for the path to a public address that the third host gets later.
        node, public = namespace(lab, "hv2", NODE), "100.64.99.1"
        resolver.records[NAME] = [f"{NAME}. 600 A {public}"]
        look_up(node, SERVICE, NAME)
        assert ask(node, public)
        lab.run("hv3", "ip", "address", "add", f"{public}/32", "dev", "lo")
        until(lambda: not ask(node, public, seconds=1), "the address of another host is closed")
        lab.run("hv3", "ip", "address", "delete", f"{public}/32", "dev", "lo")
        until(lambda: ask(node, public, seconds=1), "the address is open again")
