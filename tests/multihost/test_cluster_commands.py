"""Remove and add the hosts of a running cluster, and check their certificates with real connections."""

import json
import shutil
import socket
import ssl
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from tests.support.daemon.stack import kill
from tests.support.installed.sockets import connect
from tests.support.lab.faults import changed, no_packet_lost
from tests.support.lab.labs import Lab
from tests.support.paths import TOPOLOGIES
from tests.support.waiting import until

PKI = "/var/lib/vswitchctl/pki"
RELAY_PORT, RAFT_PORT, PEER_PORT = 6641, 6643, 6644
STORED_FILE = "/topologies/three-hosts:file"


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Lab]:
    """Start the members hv1 to hv5 and the ordinary host hv6. Only hv1 to hv3 have endpoints."""
    original = (TOPOLOGIES / "three-hosts.yaml").read_text()
    document = yaml.safe_load(original)
    document["hosts"] |= {f"hv{number}": {"address": f"192.0.2.{number}/24"} for number in (4, 5, 6)}
    lab = Lab(tmp_path / "site.yaml")
    lab.file.write_text(yaml.safe_dump(document))
    with lab.running():
        lab.file.write_text(original)
        lab.run("hv1", "vswitchctl", "apply", str(lab.file), "--yes")
        yield lab


def cluster(lab: Lab, host: str, *arguments: str) -> str:
    return lab.run(host, "vswitchctl", "cluster", *arguments).strip()


def wait_for_members(lab: Lab, count: int) -> list[str]:
    """Wait until Raft has this many servers and only their hosts have CA keys, and return these hosts."""
    hosts = json.loads(cluster(lab, "hv3", "status", "--wait", "--timeout", "60", "--json"))["hosts"]
    members = [host["name"] for host in hosts if host["role"] == "member"]
    raft = lab.run(
        members[0], "ovs-appctl", "-t", "/run/vswitchctl/intent.ctl", "cluster/status", "vswitchctl"
    )
    assert len(members) == raft.count(" at ssl:") == count, raft
    for name in (host["name"] for host in hosts):
        keys = lab.run(name, "find", PKI, "-name", "ca.key", "-o", "-path", "*/ca-keys/*").split()
        assert len(keys) == (4 if name in members else 0), (name, keys)
    return members


def open_tls(lab: Lab, host: str, port: int, pki: Path) -> ssl.SSLSocket:
    """Connect to a host with a copy of a certificate. With TLS 1.2, a refusal fails the handshake."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    context.load_cert_chain(pki / "host.crt", pki / "host.key")
    (view,) = (view for view in lab.view().hosts if view.name == host)
    return context.wrap_socket(connect(Path(f"/proc/{view.pid}/ns/net"), view.management, port))


def remove_and_check_revocation(lab: Lab, name: str, member: str, copy: Path) -> None:
    shutil.copytree(lab.machine(name).path(PKI), copy)
    ports = {RELAY_PORT: copy, PEER_PORT: copy}
    if (copy / "database").exists():
        ports[RAFT_PORT] = copy / "database"
    for port, pki in ports.items():
        open_tls(lab, member, port, pki).close()
    with open_tls(lab, member, PEER_PORT, copy) as stream:
        stream.sendall(b"GET /api/v1/events HTTP/1.1\r\nHost: member\r\n\r\n")
        assert b" 200 " in stream.recv(4096)
        cluster(lab, member, "remove", name, "--yes")
        until(lambda: is_closed(stream), "the member closes the open connection of the removed host")
    for port, pki in ports.items():
        with pytest.raises((ssl.SSLError, ConnectionResetError)):
            open_tls(lab, member, port, pki).close()


def is_closed(stream: socket.socket) -> bool:
    stream.settimeout(0.1)
    try:
        return not stream.recv(65536)
    except TimeoutError:
        return False
    except ConnectionResetError:
        return True


def rejoin(lab: Lab, name: str, member: str, *options: str) -> None:
    status = "vswitchctl", "cluster", "status"
    until(lambda: "was removed" in lab.output(name, *status), f"{name} learns of its removal")
    assert lab.run(name, "find", PKI, "-name", "ca.key") == ""
    cluster(lab, name, "join", cluster(lab, member, "invite", name, *options))


@pytest.mark.timeout(600)
def test_hosts_are_removed_and_added_under_traffic(site: Lab, tmp_path: Path) -> None:
    lab, backup = site, str(tmp_path / "backup.db")
    assert wait_for_members(lab, 5) == ["hv1", "hv2", "hv3", "hv4", "hv5"]
    assert "run the command on a member" in lab.output("hv6", "vswitchctl", "cluster", "invite", "hv7")
    for host in ("hv2", "hv6"):
        assert "already belongs to a cluster" in lab.output(host, "vswitchctl", "cluster", "init")
    assert lab.api("hv2", f"{STORED_FILE}?generation=1")["original"]
    assert "does not have the key" in lab.api("hv6", STORED_FILE)["reason"]
    lab.run("hv1", "vswitchctl", "db", "backup", backup)
    until(lambda: lab.succeeds("hv2", "ip", "netns", "exec", "red-2", "ping", "-c1", "10.30.1.13"), "a ping")

    with no_packet_lost(lab, "hv2", "red-2", "10.30.1.13"):
        remove_and_check_revocation(lab, "hv6", "hv2", tmp_path / "hv6")
        assert "hv6" not in lab.run("hv2", "vswitchctl", "show", "hosts")
        rejoin(lab, "hv6", "hv3")

        # A member and an ordinary host miss the whole rotation of both CAs.
        for host in ("hv5", "hv6"):
            lab.ok("fail", "host", host)
        remove_and_check_revocation(lab, "hv1", "hv2", tmp_path / "hv1")
        lab.ok("heal")
        members = wait_for_members(lab, 3)
        assert "hv6" not in members

        rejoin(lab, "hv1", members[0], "--eligible")
        (promoted,) = set(wait_for_members(lab, 5)) - {"hv1", *members}

    kill(lab.machine(promoted).processes()["db"])
    wait_for_members(lab, 5)
    file = changed(lab, tmp_path / "changed.yaml", "10.30.1.42/24")
    lab.run(promoted, "vswitchctl", "apply", str(file), "--yes")
    lab.run("hv1", "ip", "netns", "exec", "red-1", "ping", "-c1", "-w30", "10.30.1.42")

    # A member from before the rotation reads the files that were applied before and after the rotation.
    assert lab.api(members[0], f"{STORED_FILE}?generation=2")["text"] == lab.file.read_text()
    until(lambda: lab.api(members[0], STORED_FILE)["text"] == file.read_text(), "the new text is readable")

    # An old backup does not bring the old CAs back, and a host that leaves is not promoted again.
    restored = lab.run("hv2", "vswitchctl", "db", "restore", backup, "--yes")
    assert restored.splitlines()[1].startswith("topologies: ")
    lab.run("hv3", "vswitchctl", "db", "leave")
    until(lambda: not lab.succeeds("hv3", "test", "-e", f"{PKI}/ca.key"), "hv3 deletes the CA keys")
    assert "hv3" not in wait_for_members(lab, 3)
