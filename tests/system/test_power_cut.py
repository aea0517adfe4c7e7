"""Whatever a single host has acknowledged is there after a start from a copy of its disk."""

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack, as_before
from tests.support.database.clients import Client
from tests.support.power_cut import cut_power, make_disk, mounted
from tests.support.traffic.pings import pings, until_pinged
from tests.support.waiting import PATIENCE, until
from vswitchctl.drivers.processes.intent_server import IntentServer
from vswitchctl.model.state.joined_nics import JoiningNic
from vswitchctl.settings import Settings
from vswitchctl.topology import load_text

pytestmark = pytest.mark.userspace_only

OPEN = """
name: site
networks: {lan: {subnets: 10.1.0.0/24}}
acls: {closed: [{direction: in, action: deny}]}
nodes:
  br0: {kind: bridge}
  one: {kind: namespace, bridge: br0, interfaces: {eth0: {network: lan, ip: 10.1.0.1/24}}}
  two: {kind: namespace, bridge: br0, interfaces: {eth0: {network: lan, ip: 10.1.0.2/24}}}
"""
CLOSED = OPEN.replace("10.1.0.2/24", "10.1.0.2/24, acls: closed")
AUDITED = CLOSED.replace("acls: closed", "acls: closed, audit: true")


class Host(Stack):
    """A host whose state and settings are on the disk at `directory`."""

    def __init__(self, directory):
        super().__init__(directory)
        self.disk = directory / "disk"
        self.state_dir = self.disk / "state"
        self.env["VSWITCHCTL_STATE_DIR"] = str(self.state_dir)
        self.env["VSWITCHCTL_CONFIG"] = str(self.disk / "etc" / "vswitchctl.conf")

    def apply_text(self, text, *options):
        file = self.run_dir.with_name("site.yaml")
        file.write_text(text)
        self.cli("apply", str(file), "--yes", *options)

    def audit(self):
        self.apply_text(AUDITED)
        until_pinged("one", "10.1.0.2", "audit mode lets the ping pass")
        until(lambda: self.get("/acl-audits/two")["entries"], "the record has the ping")

    def power_off(self):
        self.cli("down")
        run("ip", "-all", "netns", "delete")
        run("rm", "-rf", str(self.run_dir))

    def stored(self):
        """Return what a user can see of the stored data."""
        files = {}
        for folder in ("etc", "state/pki", "state/backups"):
            files |= {file: file.read_bytes() for file in (self.disk / folder).rglob("*") if file.is_file()}
        return {
            "files": files,
            "audit": sorted(self.state_dir.glob("audit/*.json")),
            "tokens": sorted(token["name"] for token in self.get("/tokens")),
            "topologies": [(view["name"], view["generation"]) for view in self.get("/topologies")],
            "timers": [view["confirm_by"] for view in self.get("/topologies")],
        }


def writes(host):
    """Make each kind of write, and yield its name and whether the ping passes afterwards."""
    host.apply_text(OPEN)
    yield "the first topology", True
    host.cli("token", "create", "--role", "admin", "--name", "leaver")
    yield "a token", True
    host.cli("db", "daily-backup")
    yield "a backup", True
    host.cli("token", "revoke", "leaver")
    yield "a revocation", True
    host.apply_text(CLOSED, "--confirm", "3600")
    yield "an ACL with a timer", False
    host.cli("confirm", "site")
    yield "a confirmation", False
    host.audit()
    yield "an audit record", True
    host.cli("acl", "clear-record", "two")
    yield "a cleared record", True
    host.cli("destroy", "site", "--yes")
    yield "a destruction", False
    (backup,) = host.state_dir.glob("backups/*.db")
    host.cli("db", "restore", str(backup), "--yes")
    yield "a restore", True
    host.cli("token", "invite", "guest", "--address", "127.0.0.1:18443", "--yes")
    yield "certificates and settings", True


def test_every_kind_of_acknowledged_write_survives_a_power_cut(short_tmp):
    host = Host(short_tmp)
    image = make_disk(short_tmp / "image")
    cuts = []
    lost = []
    with as_before():
        with mounted(image, host.disk):
            try:
                host.cli("up")
                for number, (kind, passes) in enumerate(writes(host)):
                    copy = cut_power(image, short_tmp / f"cut{number}")
                    cuts.append((kind, passes, copy, host.stored()))
                    run("sync", "--file-system", str(host.disk))  # Each cut tests only its own write.
            finally:
                host.power_off()
        for kind, passes, copy, acknowledged in cuts:
            with mounted(copy, host.disk):
                try:
                    host.cli("up")
                    if host.stored() != acknowledged:
                        lost.append(kind)
                    elif passes:
                        until_pinged("one", "10.1.0.2", f"the ping passes after {kind}")
                    elif acknowledged["topologies"]:
                        until(lambda: host.in_sync("site"), "the topology is built")
                        assert not pings("one", "10.1.0.2"), kind
                finally:
                    host.cli("down", "--purge")
    assert lost == []


def test_the_address_of_a_joined_vm_survives_a_power_cut(short_tmp):
    site = (
        "{name: site, networks: {web: {subnets: 10.1.0.0/24, libvirt: true}}, nodes: {br0: {kind: bridge}}}"
    )
    image = make_disk(short_tmp / "image")
    server = IntentServer(Settings(run_dir=short_tmp, state_dir=short_tmp / "disk"))
    addresses = []
    for disk in (image, short_tmp / "cut"):
        with mounted(disk, short_tmp / "disk"):
            server.up()
            database = Client(server.remote, host="hv1", timeout=PATIENCE)
            try:
                if disk == image:
                    database.write(load_text(site, "yaml").topology, {})
                    run("sync", "--file-system", str(server.file))
                    database.report_joined_nics(
                        [JoiningNic("site", "web", "", "u1", "vm1", "52:54:00:00:00:01")]
                    )
                    cut_power(image, short_tmp / "cut")
                addresses.append(database.read()["site"].joined_nics)
            finally:
                database.close()
                server.down()
    assert addresses[0] and addresses[1] == addresses[0]
