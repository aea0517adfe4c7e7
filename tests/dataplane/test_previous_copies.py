"""A backup and a host's saved topologies that 0.13.0 itself has written keep their former defaults."""

import os
import sys
from contextlib import closing

import pytest

from tests.support.commands import run
from tests.support.database import cluster_hosts, fill_database
from tests.support.database.clients import SECONDS, Client
from tests.support.lab.releases import installed
from tests.support.releases import BEFORE_SAFER_DEFAULTS
from vswitchctl.intent.copies.restore import Restore
from vswitchctl.intent.copies.saved_rows import RowFile
from vswitchctl.intent.topologies.write_log import LOG_LENGTH
from vswitchctl.model.views.tokens import Role, StoredToken
from vswitchctl.topology.load import load
from vswitchctl.topology.upgrade_keys import value_at

TOPOLOGY = """
name: site
hosts:
  hv1: {address: 192.0.2.1/24, underlay: eth1}
  hv2: {address: 192.0.2.2/24, underlay: eth1}
networks:
  vault: {subnets: 10.1.0.0/24, dhcp: true, mtu: 1400}
  routed: {subnets: 10.2.0.0/24, mtu: 1400}
  leased: {subnets: 10.3.0.0/24, libvirt: true, external_dhcp: true, mtu: 1400}
  bare: {libvirt: true, mtu: 1400}
  local: {subnets: 10.4.0.0/24}
nodes:
  fabric: {kind: overlay, hosts: all, encryption: none}
  host: {kind: host-port, bridge: br-hv1, interfaces: {local0: {network: local, ip: 10.4.0.250/24}}}
  router: {kind: namespace, bridge: br-hv1, interfaces: {eth0: {network: routed}}}
"""
UPGRADE_KEYS = {
    ("networks", "vault", "dhcp", "resolvers"): ["host"],
    ("networks", "routed", "any_source"): True,
    ("networks", "leased", "any_source"): True,
    ("networks", "bare", "any_source"): True,
    ("networks", "local", "local_mtu"): True,
    ("nodes", "host", "admit_forwarded"): True,
}


@pytest.fixture(scope="module")
def release(tmp_path_factory):
    return installed(tmp_path_factory.mktemp("previous"), BEFORE_SAFER_DEFAULTS.commit)


@pytest.fixture
def old(release, tmp_path):
    """Return a stopped host whose database 0.13.0 has filled. Its copies are in `tmp_path`."""
    (tmp_path / "site.yaml").write_text(TOPOLOGY)
    with cluster_hosts.hosts(1) as (host,):
        folders = map(str, (host.settings.run_dir, host.settings.state_dir, tmp_path))
        env = os.environ | {"PYTHONPATH": str(release), "PYTHONSAFEPATH": "1"}
        version = run(sys.executable, fill_database.__file__, *folders, env=env)
        assert version.strip() == BEFORE_SAFER_DEFAULTS.version
        yield host


def connect(host):
    return closing(Client(host.remote, host="hv1", timeout=SECONDS))


def assert_has_upgrade_keys(stored):
    assert {key.path for key in stored.upgrade_keys} == UPGRADE_KEYS.keys()
    assert {path: value_at(stored.topology, path) for path in UPGRADE_KEYS} == UPGRADE_KEYS


def add_tokens(host, count):
    with connect(host) as client:
        for name in map(str, range(count)):
            client.add_token(StoredToken(name, name, Role.VIEWER, digest=name, created=1))


def test_a_host_boots_from_its_saved_topologies_with_the_upgrade_keys(old, tmp_path):
    with closing(Client(old.remote, host="hv1", timeout=SECONDS, only_own=True)) as client:
        assert client.restore(RowFile(tmp_path / "saved"))
        assert_has_upgrade_keys(client.read()["site"])


def test_a_new_site_that_has_had_more_writes_gets_the_upgrade_keys_and_all_tokens(old, tmp_path):
    with cluster_hosts.hosts(1) as (fresh,):
        fresh.embedded.up_intent()
        add_tokens(fresh, 10)
        restore = Restore(fresh.settings, tmp_path / "backup.db", with_tokens=True)
        _, planned = restore.read_topologies()
        assert_has_upgrade_keys(planned.decode("site"))
        restore.run()
        with connect(fresh) as client:
            assert_has_upgrade_keys(client.read()["site"])
            assert sorted(token.name for token in client.tokens().values()) == ["leaver", "monitoring"]


@pytest.mark.parametrize("later_writes", [0, LOG_LENGTH + 1])
def test_an_upgraded_site_gets_the_keys_again_but_no_token_that_it_had_revoked(old, tmp_path, later_writes):
    old.embedded.up_intent()
    with connect(old) as client:
        applied = client.write(load(tmp_path / "site.yaml").require(), {})
        assert not applied.topology.nodes["host"].admit_forwarded
    add_tokens(old, later_writes)
    _, result = Restore(old.settings, tmp_path / "backup.db").run()
    assert (result.tokens, result.revoked_tokens) == (["monitoring"], ["leaver"])
    with connect(old) as client:
        assert_has_upgrade_keys(client.read()["site"])
