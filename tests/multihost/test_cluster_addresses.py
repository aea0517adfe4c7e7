"""Give the hosts of a running cluster new addresses, and check that a change still reaches each of them."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.lab.addresses import raft_addresses, replace_address, set_address
from tests.support.lab.faults import no_packet_lost
from tests.support.lab.labs import Lab
from tests.support.waiting import until
from vswitchctl.hosts.membership.join_token import decode_token
from vswitchctl.pki import authority, pem

pytestmark = pytest.mark.timeout(900)

PKI = "/var/lib/vswitchctl/pki"


class Site:
    """An overlay with one namespace on each host."""

    def __init__(self, directory: Path, count: int) -> None:
        self.lab, self.numbers = Lab(directory / "site.json"), range(1, count + 1)
        self.hosts, self.round = [f"hv{number}" for number in self.numbers], 0
        self._write()

    def _write(self) -> None:
        def guest(number: int) -> dict:
            interface = {"network": "lan", "ip": self.guest_address(number) + "/16"}
            return {"kind": "namespace", "bridge": f"br-hv{number}", "interfaces": {"eth0": interface}}

        document = {
            "name": "site",
            "networks": {"lan": {"subnets": "10.1.0.0/16"}},
            "hosts": {f"hv{n}": {"address": f"192.0.2.{n}/24", "underlay": "eth1"} for n in self.numbers},
            "nodes": {"fabric": {"kind": "overlay", "hosts": "all", "encryption": "none"}}
            | {f"guest{number}": guest(number) for number in self.numbers},
        }
        self.lab.file.write_text(json.dumps(document))

    def guest_address(self, number: int) -> str:
        return f"10.1.{self.round}.{number}"

    def apply(self, member: str, *options: str) -> None:
        """Give every namespace another address."""
        self.round += 1
        self._write()
        self.lab.run(member, "vswitchctl", "apply", str(self.lab.file), "--yes", *options)

    def ping_all(self) -> None:
        for number in self.numbers[1:]:
            self.lab.run(
                "hv1", "ip", "netns", "exec", "guest1", "ping", "-c1", "-w30", self.guest_address(number)
            )

    def read(self, host: str, file: str) -> str:
        return self.lab.machine(host).path(f"{PKI}/{file}").read_text()

    def check(self, addresses: dict[str, str], members: list[str]) -> None:
        """Check the list of hosts, Raft, the certificates, a new token and a new change."""
        lab, member_addresses = self.lab, sorted(addresses[name] for name in members)
        status = json.loads(lab.run(members[0], "vswitchctl", "cluster", "status", "--wait", "--json"))
        assert {host["name"]: host["address"] for host in status["hosts"]} == addresses
        for name in members:
            assert raft_addresses(lab, name) == member_addresses
        for name, address in addresses.items():
            names = authority.subject_alt_names(pem.load(self.read(name, "host.crt")))
            assert set(names) == {name, address, *authority.LOOPBACK_NAMES}
        token = decode_token(lab.run(members[-1], "vswitchctl", "cluster", "invite", "hv9"))
        assert sorted(ip for ip, _ in token.services) == member_addresses
        self.apply(members[-1])
        self.ping_all()


@contextmanager
def running_site(directory: Path, count: int) -> Iterator[tuple[Site, dict[str, str]]]:
    """Yield a site and its addresses. Afterwards, check that the CAs are still the same."""
    site = Site(directory, count)
    with site.lab.running():
        cas = site.read("hv1", "ca.crt"), site.read("hv1", "database/ca.crt")
        yield site, {host.name: host.management for host in site.lab.view().hosts}
        assert (site.read("hv1", "ca.crt"), site.read("hv1", "database/ca.crt")) == cas


def refusal(lab: Lab, host: str, *arguments: str) -> str:
    done = lab.on(host, "vswitchctl", *arguments)
    assert done.returncode, done.stdout
    return " ".join((done.stdout + done.stderr).split())


def test_the_hosts_follow_the_only_member_to_its_new_address(tmp_path: Path) -> None:
    with running_site(tmp_path, 2) as (site, addresses):
        lab = site.lab
        site.ping_all()
        replace_address(lab, "hv1", "169.254.7.1", addresses["hv2"])
        assert "already has the host 'hv2'" in refusal(lab, "hv1", "cluster", "set-address", addresses["hv2"])
        replace_address(lab, "hv1", "169.254.7.1")
        for command in ("status", "doctor", "cluster status", "cluster invite hv3", "cluster init"):
            assert "cluster set-address" in refusal(lab, "hv1", *command.split()), command
        assert "does not have the address" in refusal(lab, "hv1", "cluster", "set-address", "169.254.7.2")
        with no_packet_lost(lab, "hv1", "guest1", site.guest_address(2)):
            set_address(lab, "hv1", "169.254.7.1")
            lab.run("hv1", "vswitchctl", "cluster", "status", "--wait")
        site.check(addresses | {"hv1": "169.254.7.1"}, ["hv1"])

        # The operator edits the setting instead, and the other host is stopped during the move.
        lab.ok("fail", "daemon", "hv2")
        replace_address(lab, "hv1", "169.254.8.1")
        lab.run("hv1", "sed", "-i", "s/169.254.7.1/169.254.8.1/", "/etc/vswitchctl/vswitchctl.conf")
        lab.run("hv1", "vswitchctl", "restart")
        until(lambda: "set-address 169.254.8.1" in refusal(lab, "hv1", "status"), "status names the command")
        set_address(lab, "hv1", "169.254.8.1")
        lab.run("hv2", "vswitchctl", "up")
        site.check(addresses | {"hv1": "169.254.8.1"}, ["hv1"])


def test_single_hosts_and_then_the_whole_site_get_new_addresses(tmp_path: Path) -> None:
    with running_site(tmp_path, 4) as (site, addresses):
        lab, members = site.lab, ["hv1", "hv2", "hv3"]
        site.ping_all()
        for name, address in (("hv4", "169.254.7.4"), ("hv2", "169.254.7.2")):
            replace_address(lab, name, address)
            assert "cluster set-address" in refusal(lab, name, "status")
            set_address(lab, name, address)
            addresses[name] = address
        site.check(addresses, members)

        # The first member to move has missed the last change, which must survive.
        addresses.update({name: f"198.18.0.{number}" for number, name in enumerate(site.hosts, 1)})
        replace_address(lab, "hv1", addresses["hv1"])
        until(lambda: lab.succeeds("hv3", "vswitchctl", "cluster", "invite", "hv8"), "hv3 has a leader")
        site.apply("hv3", "--no-wait")
        for name in site.hosts[1:]:
            replace_address(lab, name, addresses[name])
        new = {name: addresses[name] for name in members}
        for name in ("hv1", "hv4"):
            assert "--member NAME=ADDRESS" in refusal(lab, name, "cluster", "set-address", addresses[name])
        set_address(lab, "hv1", new["hv1"], hv2="198.18.9.9", hv3=new["hv3"])  # A later run corrects this.
        set_address(lab, "hv2", new["hv2"], **new)
        until(lambda: lab.succeeds("hv1", "vswitchctl", "cluster", "invite", "hv9"), "hv2 has found hv1")
        for name in ("hv1", "hv3", "hv4"):
            set_address(lab, name, addresses[name], **new)
        assert "198.18.9.9" not in lab.run("hv1", "vswitchctl", "db", "status", "--json")
        site.ping_all()
        site.check(addresses, members)

        for name in site.hosts:
            lab.run(name, "vswitchctl", "down")
        for name in site.hosts:
            lab.run(name, "vswitchctl", "up")
        site.check(addresses, members)
