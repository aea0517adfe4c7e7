"""The start of a daemon on a database that release 0.8.0 has used under two host names."""

import contextlib
import socket

import pytest

from tests.support.database import cluster_hosts
from tests.support.database.clients import SECONDS, Client
from vswitchctl.daemon.host_name import settle_name
from vswitchctl.settings import HOST_NAME_FILE, Settings
from vswitchctl.topology.load import load_text

TOPOLOGY = """
name: {name}
networks: {{lan: {{}}}}
nodes:
  br-{name}: {{kind: bridge}}
"""
FILTERED = """
  {name}: {{kind: namespace, bridge: br-{name}, interfaces: {{eth0: {{network: lan, acls: open}}}}}}
acls: {{open: [{{direction: out, action: allow}}]}}
"""


@pytest.fixture
def settings(monkeypatch):
    """Return the settings of a host whose system has the name beta."""
    monkeypatch.setattr(socket, "gethostname", lambda: "beta")
    with cluster_hosts.hosts(1) as (host,):
        host.embedded.up_intent()
        yield Settings(run_dir=host.settings.run_dir, state_dir=host.settings.state_dir)


def connect(settings, host, address=""):
    return contextlib.closing(Client(settings.intent_remote, host=host, address=address, timeout=SECONDS))


def apply(settings, host, name, more="", address=""):
    text = (TOPOLOGY + more).format(name=name)
    with connect(settings, host, address) as client:
        client.register()
        client.write(load_text(text, "yaml").require(), {})


def places(settings):
    with connect(settings, "beta") as client:
        return {name: set(stored.hosts) for name, stored in client.read().items()}


@pytest.mark.parametrize(("more", "name"), [("", "beta"), ("hosts: [alpha]", "alpha")])
def test_the_topologies_of_both_names_run(settings, more, name):
    apply(settings, "alpha", "old", more)
    apply(settings, "beta", "new")
    assert settle_name(settings, is_standalone=True).host == settings.renewed().host == name
    assert places(settings) == {"old": {name}, "new": {name}}


def test_a_host_takes_a_new_host_name_that_a_topology_lists(settings, monkeypatch):
    apply(settings, "beta", "old")
    apply(settings, "beta", "new", "hosts: [gamma]")
    (settings.state_dir / HOST_NAME_FILE).write_text('{"name": "beta", "is_kept": true}')
    monkeypatch.setattr(socket, "gethostname", lambda: "gamma")
    assert settle_name(settings.renewed(), is_standalone=True).host == "gamma"
    assert places(settings) == {"old": {"gamma"}, "new": {"gamma"}}


def test_a_topology_whose_zone_is_taken_runs_after_the_next_apply(settings, caplog):
    apply(settings, "alpha", "old", FILTERED)
    apply(settings, "beta", "new", FILTERED)
    settle_name(settings, is_standalone=True)
    assert "topology 'old' does not run" in caplog.text

    apply(settings, "beta", "old", FILTERED)

    assert places(settings) == {"old": {"beta"}, "new": {"beta"}}
    with connect(settings, "beta") as client:
        assert len({zone for stored in client.read().values() for zone in stored.zones.values()}) == 2


def test_the_last_host_of_a_cluster_does_not_take_the_topologies_of_the_others(settings):
    apply(settings, "alpha", "old", address="192.0.2.1:6644")
    apply(settings, "beta", "new", address="192.0.2.2:6644")
    settle_name(settings, is_standalone=True)
    assert places(settings) == {"old": {"alpha"}, "new": {"beta"}}
