"""Members with the Open vSwitch of Debian 12 (3.1) and of Debian 13 (3.5) survive a schema conversion."""

import json
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.database.cluster_hosts import Host, hosts
from tests.support.installed.other_servers import link_ovsdb_programs
from tests.support.waiting import until
from vswitchctl.drivers.processes import intent_server
from vswitchctl.errors import Unreachable


class MixedCluster:
    """hv1 and hv2 have Debian 12, and hv3 has Debian 13. The database has the topology `shop`."""

    def __init__(self, members: list[Host], directory: Path) -> None:
        self.members = self.hv1, self.hv2, self.hv3 = members
        self.releases = {"hv1": 12, "hv2": 12, "hv3": 13}
        self._programs = {one: link_ovsdb_programs(one, directory / str(one)) for one in (12, 13)}
        schema = json.loads(intent_server.schema_file().read_text())
        schema["version"] = f"{schema['version'].partition('.')[0]}.999.0"
        schema["tables"]["Topology"]["columns"]["next"] = {"type": "string"}
        self.next_schema = directory / "next.ovsschema"
        self.next_schema.write_text(json.dumps(schema))

    @contextmanager
    def on(self, host: Host, *, next_release: bool = False) -> Iterator[pytest.MonkeyPatch]:
        """Use the programs of a host, and optionally a release of vswitchctl that has one more column."""
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("PATH", str(self._programs[self.releases[host.settings.host]]), os.pathsep)
            if next_release:
                patch.setattr(intent_server, "schema_file", lambda: self.next_schema)
            yield patch

    def start_hv3_without_compatibility_options(self) -> None:
        with self.on(self.hv3) as patch:
            self.hv3.embedded.down()
            patch.setattr(intent_server, "compatibility_options", tuple)
            intent_server.IntentServer(self.hv3.settings).start()
        until(lambda: self.hv3.db.status().writable, "hv3 is back in the cluster")

    def assert_all_members_serve_the_next_schema(self) -> None:
        add_topology(self.hv3, "later")
        for host in self.members:
            until(lambda host=host: host.db.own_topologies() == {"shop", "later"}, "the member has all data")
            assert run("ovsdb-client", "get-schema-version", host.remote, "vswitchctl").endswith(".999.0\n")


def add_topology(host: Host, name: str) -> None:
    insert = {"op": "insert", "table": "Topology", "row": {"name": name, "generation": 1, "revision": 1}}
    until(lambda: host.db.status().writable, "the cluster has a quorum")
    assert "error" not in run(
        "ovsdb-client", "--no-leader-only", "transact", host.remote, json.dumps(["vswitchctl", insert])
    )


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[MixedCluster]:
    with hosts(3) as members:
        cluster = MixedCluster(members, tmp_path)
        with cluster.on(cluster.hv1):
            cluster.hv1.db.init(cluster.hv1.address)
        for host in members[1:]:
            with cluster.on(host):
                host.db.join(host.address, [cluster.hv1.address])
        add_topology(cluster.hv1, "shop")
        versions = [
            run("ovs-appctl", "-t", f"{host.settings.run_dir}/intent.ctl", "version") for host in members
        ]
        assert [version.split()[-1][:3] for version in versions] == ["3.1", "3.1", "3.5"]
        yield cluster


@pytest.mark.parametrize("order", [(0, 1, 2), (2, 1, 0)], ids=["older first", "newer first"])
def test_either_member_may_convert_the_schema(cluster: MixedCluster, order: tuple[int, ...]) -> None:
    for host in (cluster.members[index] for index in order):
        with cluster.on(host, next_release=True):
            host.embedded.up_intent()
    cluster.assert_all_members_serve_the_next_schema()
    with cluster.on(cluster.hv1, next_release=True):  # The older server can also read its log again.
        cluster.hv1.embedded.down()
        cluster.hv1.embedded.up_intent()
        until(lambda: cluster.hv1.db.own_topologies() == {"shop", "later"}, "hv1 has all data")


def crash_the_older_members(cluster: MixedCluster) -> None:
    cluster.start_hv3_without_compatibility_options()
    run("ovsdb-client", "--no-leader-only", "convert", cluster.hv3.remote, str(cluster.next_schema))
    for host in (host for host in cluster.members if cluster.releases[host.settings.host] == 12):
        until(lambda host=host: host.embedded.status()["intent"] is None, "the older server has aborted")
        with cluster.on(host), pytest.raises(Unreachable, match="older Open vSwitch cannot read"):
            host.db.status()


def test_crashed_members_start_again_with_the_newer_open_vswitch(cluster: MixedCluster) -> None:
    crash_the_older_members(cluster)
    for host in (cluster.hv1, cluster.hv2):
        with cluster.on(host):
            assert host.db.own_topologies() == {"shop"}
        cluster.releases[host.settings.host] = 13
        with cluster.on(host):
            host.embedded.up_intent()
    cluster.assert_all_members_serve_the_next_schema()


@pytest.mark.parametrize("index", [0, 2], ids=["on a crashed member", "on the newer member"])
def test_crashed_members_rejoin_a_recovered_cluster(cluster: MixedCluster, index: int) -> None:
    crash_the_older_members(cluster)
    first = cluster.members[index]
    with cluster.on(first):
        first.db.init(first.address, recover=True)
    for host in cluster.members:
        if host is not first:
            with cluster.on(host):
                host.db.join(host.address, [first.address], replace=True)
    cluster.assert_all_members_serve_the_next_schema()


def test_a_crashed_member_copies_the_database_from_a_compacted_majority(cluster: MixedCluster) -> None:
    cluster.releases["hv2"] = 13
    with cluster.on(cluster.hv2):
        cluster.hv2.embedded.down()
        cluster.hv2.embedded.up_intent()
    crash_the_older_members(cluster)
    for host in (cluster.hv2, cluster.hv3):
        host.upkeep.compact()
    with cluster.on(cluster.hv1):
        cluster.hv1.db.join(cluster.hv1.address, [cluster.hv2.address], replace=True)
    cluster.assert_all_members_serve_the_next_schema()
