"""Laptops and an office that connect with wg-quick, and the real packets that reach or miss their goals."""

import json
import socket
import sys
import tarfile
from base64 import b64decode
from collections.abc import Iterator
from contextlib import suppress
from itertools import product
from pathlib import Path

import pytest

from tests.support.commands import inside, run
from tests.support.daemon.stack import Stack
from tests.support.scenarios.vpn import DESK, HOST_ADDRESS, OFFICE_SUBNETS, Internet, addresses_in, internet
from tests.support.traffic.frames import socket_in
from tests.support.waiting import until
from vswitchctl.client import Client
from vswitchctl.pki.wireguard_keys import generate_pair, pair_of
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.queries.vpn import hub_name

pytestmark = pytest.mark.both_datapaths

SITE = """\
name: vp
tenants: [red, blue]
networks:
  vms: {tenant: red, subnets: [10.1.0.0/24, "fd00:1::/64"], gateway: [10.1.0.1, "fd00:1::1"], dhcp: true}
  db: {tenant: red, subnets: [10.2.0.0/24, "fd00:2::/64"], gateway: [10.2.0.1, "fd00:2::1"]}
  blue: {tenant: blue, subnets: [10.3.0.0/24, "fd00:3::/64"], gateway: [10.3.0.1, "fd00:3::1"]}
routers:
  edge: {tenant: red, networks: [vms, db, blue], connects: blue, through_host: true}
acls:
  ssh:
    - {direction: in, action: allow, protocol: tcp, ports: 22}
nodes:
  vp-br: {kind: bridge}  # The comments stay.
  vm1: {kind: namespace, tenant: red, bridge: vp-br, interfaces: {eth0: {network: vms,
    ip: [10.1.0.9/24, "fd00:1::9/64"]}}}
  db1: {kind: namespace, tenant: red, bridge: vp-br, interfaces: {eth0: {network: db,
    ip: [10.2.0.9/24, "fd00:2::9/64"]}}}
  blue1: {kind: namespace, tenant: blue, bridge: vp-br, interfaces: {eth0: {network: blue,
    ip: [10.3.0.9/24, "fd00:3::9/64"]}}}
  host: {kind: host-port, tenant: red, bridge: vp-br, interfaces: {vp0: {network: vms, ip: 10.1.0.2/24}}}
"""
VM1 = ("10.1.0.9", "fd00:1::9")
HUB = hub_name("vp", "red")
OPEN_TUN = """
import fcntl, os, struct
fcntl.ioctl(os.open("/dev/net/tun", os.O_RDWR), 0x400454CA, struct.pack("16sH", b"tun0", 0x1001))
"""
"""A program that opens the device with TUNSETIFF, and ends."""


@pytest.fixture
def net(stack: Stack, tmp_path: Path) -> Iterator[Internet]:
    with internet(tmp_path) as outside:
        (tmp_path / "vp.yaml").write_text(SITE)
        stack.apply(tmp_path / "vp.yaml")
        yield outside


def add(stack: Stack, name: str, *options: str) -> str:
    return stack.cli("vpn", "add", name, "--network", "vms", *options)


def family_of(address: str) -> socket.AddressFamily:
    return socket.AF_INET6 if ":" in address else socket.AF_INET


def socket_at(namespace: str, address: str, kind: socket.SocketKind = socket.SOCK_STREAM) -> socket.socket:
    """Open a socket in a namespace, or on the host if the name is empty."""
    family = family_of(address)
    return socket_in(namespace, family, kind) if namespace else socket.socket(family, kind)


def connects(client: str, server: str, address: str, port: int = 22) -> bool:
    with socket_at(server, address) as listener, socket_at(client, address) as attempt:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind(("", port))
        listener.listen()
        attempt.settimeout(scaled(0.15))
        return attempt.connect_ex((address, port)) == 0


def until_connects(client: str, server: str, address: str, port: int = 22) -> None:
    until(lambda: connects(client, server, address, port), f"{client} reaches {address}", scaled(40))


def arrives(client: str, server: str, address: str, source: str = "") -> bool:
    """Check whether a datagram arrives, which needs no way back."""
    with (
        socket_at(server, address, socket.SOCK_DGRAM) as receiver,
        socket_at(client, address, socket.SOCK_DGRAM) as sender,
        suppress(TimeoutError),
    ):
        receiver.bind(("", 7))
        receiver.settimeout(scaled(0.15))
        sender.bind((source, 0))
        sender.sendto(b"hello", (address, 7))
        return receiver.recv(9) == b"hello"
    return False


def apply_edited(stack: Stack, tmp_path: Path, old: str, new: str, *options: str) -> None:
    text = stack.cli("export")
    assert old in text
    (tmp_path / "vp.yaml").write_text(text.replace(old, new))
    stack.cli("apply", str(tmp_path / "vp.yaml"), "--yes", "--overwrite", *options)


def keys_of(stack: Stack) -> dict[str, str]:
    return {client["name"]: client["key"] for client in stack.json("vpn", "list")}


@pytest.mark.ci
def test_a_laptop_needs_one_command_on_each_side(stack: Stack, net: Internet, tmp_path: Path) -> None:
    added = stack.call("vpn", "add", "alice", "--network", "vms")
    assert added.returncode == 0, added.stderr
    assert "gained all traffic: alice" in added.stderr
    assert "UDP port 51820" in added.stderr
    assert "firewall" not in added.stderr
    assert "no recent handshake" in stack.cli("trace", "alice", "vm1", "--tcp", "22")
    assert stack.json("status")["problems"] == []

    laptop = net.connect("laptop", added.stdout)
    for address in (*VM1, "10.2.0.9", "fd00:2::9"):
        until_connects(laptop, "vm1" if address in VM1 else "db1", address)
    assert "10.1.0.9" in net.run_on(laptop, "getent", "ahostsv4", "vm1.vms.internal")
    assert not connects("vm1", laptop, addresses_in(added.stdout)[0])
    assert "handshake" not in stack.cli("trace", "alice", "vm1", "--tcp", "22")
    assert [client["connected"] for client in stack.json("vpn", "list")] == [True]
    stack.cli("ping", "alice", "vm1")

    exported = stack.cli("export")
    assert exported.startswith(SITE)
    assert exported.removeprefix(SITE).startswith("  alice: {kind: wireguard, network: vms, key: ")
    (tmp_path / "vp.yaml").write_text(SITE)
    stack.apply(tmp_path / "vp.yaml")
    assert not connects(laptop, "vm1", VM1[0])
    assert HUB not in run("ip", "netns", "list")


def test_a_client_gets_only_what_verify_says_whatever_it_configures(stack: Stack, net: Internet) -> None:
    configs = {"alice": add(stack, "alice"), "bob": add(stack, "bob", "--acl", "ssh", "--acl", "vpn-red")}
    machines = {name: net.connect(f"pc-{name}", config) for name, config in configs.items()}
    addresses = {name: addresses_in(config) for name, config in configs.items()}
    addresses |= {"vm1": [*VM1], "db1": ["10.2.0.9", "fd00:2::9"], "blue1": ["10.3.0.9", "fd00:3::9"]}
    addresses["host"] = ["10.1.0.2"]
    for machine in machines.values():
        device = f"wg{machine}"
        hub_key = inside("wg", "show", device, "peers", namespace=machine).strip()
        inside("wg", "set", device, "peer", hub_key, "allowed-ips", "0.0.0.0/0,::/0", namespace=machine)
        for version in ("-4", "-6"):
            inside("ip", version, "route", "add", "default", "dev", device, namespace=machine)
        for address in VM1:
            until_connects(machine, "vm1", address)
    machines["host"] = ""

    view = stack.json("verify")
    group_of = {end.split(":")[0]: n for n, group in enumerate(view["groups"]) for end in group["members"]}
    cells = {(cell["source"], cell["to"]): cell["reaches"] for cell in view["cells"]}
    kinds = {(kind["name"], kind["version"]): n for n, kind in enumerate(view["traffic"]) if not kind["way"]}
    allowed = set()
    for source, to, (port, kind) in product(configs, addresses, ((22, "tcp 22"), (80, "tcp other"))):
        for address in addresses[to] if to != source else ():
            reaches = cells.get((group_of[source], group_of[to]))
            way = machines[source], machines.get(to, to), address, port
            if reaches and reaches[kinds[kind, 6 if ":" in address else 4]]:
                until_connects(*way)
                allowed.add((source, to, port))
            else:
                assert not connects(*way), way
    assert allowed == {*product(configs, ("vm1", "db1"), (22, 80)), ("alice", "bob", 22)}

    laptop = machines["alice"]
    inside("ip", "address", "add", "203.0.113.5/32", "dev", "switch", namespace="internet")
    assert arrives("vm1", "internet", "203.0.113.5")
    assert not arrives(laptop, "internet", "203.0.113.5")
    for version, address in enumerate(VM1):
        assert arrives(laptop, "vm1", address)
        for stolen in (addresses["bob"][version], addresses["db1"][version]):
            inside("ip", "address", "add", stolen, "dev", f"wg{laptop}", namespace=laptop)
            assert not arrives(laptop, "vm1", address, stolen)
    for namespace in (HUB, "alice"):
        assert not arrives(laptop, namespace, "224.0.0.1")
    stack.cli("verify", "--probe", "--vms")


def test_an_office_and_the_vms_reach_each_other(stack: Stack, net: Internet, tmp_path: Path) -> None:
    subnets = [f"--subnet={subnet}" for subnet in OFFICE_SUBNETS]
    add(stack, "alice")
    router = net.connect("router", add(stack, "office", *subnets, "--acl", "ssh", "--acl", "vpn-red"))
    desk = net.add_desk(router)
    for vm, address in zip(VM1, DESK, strict=True):
        until_connects(desk, "vm1", vm)
        until_connects("vm1", desk, address)
        assert not connects("vm1", desk, address, 80)
        with socket_at("vm1", vm) as listener, socket_at(desk, vm) as download:
            listener.bind((vm, 81))
            listener.listen()
            download.settimeout(scaled(10))
            download.connect((vm, 81))
            upload, _ = listener.accept()
            with upload:  # Full segments need "packet too big" from the office's port.
                upload.sendall(bytes(20_000))
            assert len(download.makefile("rb").read()) == 20_000
    assert "192.168.7.0/24" in stack.cli("vpn", "config", "alice")

    apply_edited(stack, tmp_path, "192.168.7.0/24", "192.168.8.0/24")
    assert not arrives(desk, "vm1", VM1[0])
    assert arrives(desk, "vm1", VM1[1])


def test_a_removed_key_stays_out(stack: Stack, net: Internet, tmp_path: Path) -> None:
    config = add(stack, "alice")
    laptop = net.connect("laptop", config)
    address = addresses_in(config)[0]
    add(stack, "bob")
    old_key = keys_of(stack)["alice"]
    stack.cli("db", "backup", str(tmp_path / "backup"))
    generation = stack.json("show", "topologies")[0]["generation"]
    until_connects(laptop, "vm1", VM1[0])

    with socket_at("vm1", address, socket.SOCK_DGRAM) as server:
        server.bind(("", 8))
        with socket_at(laptop, address, socket.SOCK_DGRAM) as old:
            old.bind(("", 9))
            old.settimeout(scaled(5))
            old.sendto(b"subscribe", (VM1[0], 8))
            server.sendto(server.recv(20), (address, 9))
            assert old.recv(20) == b"subscribe"
        successor = add(stack, "alice", "--replace")
        assert addresses_in(successor)[0] == address
        assert not arrives(laptop, "vm1", VM1[0])
        phone = net.connect("phone", successor)
        until_connects(phone, "vm1", VM1[0])
        with socket_at(phone, address, socket.SOCK_DGRAM) as new:
            new.bind(("", 9))
            new.settimeout(scaled(0.3))
            server.sendto(b"for the old key", (address, 9))
            with pytest.raises(TimeoutError):
                new.recv(20)

    new_key = keys_of(stack)["alice"]
    apply_edited(stack, tmp_path, new_key, generate_pair().public, "--confirm", "3")
    until(lambda: keys_of(stack)["alice"] == new_key, "the timer restores the key")

    stack.cli("vpn", "remove", "alice")
    assert not arrives(phone, "vm1", VM1[0])
    assert old_key in stack.cli("rollback", "--to", str(generation), "--yes")
    assert keys_of(stack)["alice"] == ""
    restored = stack.call("db", "restore", str(tmp_path / "backup"), "--yes")
    assert restored.returncode == 0, restored.stderr
    assert old_key in restored.stdout + restored.stderr
    until(lambda: stack.in_sync("vp"), "the restored topology is in sync")
    assert [name for name, key in keys_of(stack).items() if key] == ["bob"]
    assert not arrives(laptop, "vm1", VM1[0])

    stack.cli("vpn", "add", "alice", "--key", old_key)
    until_connects(laptop, "vm1", VM1[0])


def test_a_key_is_revoked_for_good_while_another_change_awaits_confirmation(
    stack: Stack, net: Internet, tmp_path: Path
) -> None:
    laptop = net.connect("laptop", add(stack, "alice"))
    for name in ("bob", "carol", "dave"):
        stack.cli("vpn", "add", name, "--network", "vms", "--key", generate_pair().public)
    until_connects(laptop, "vm1", VM1[0])
    before = keys_of(stack)
    (daves_line,) = (line for line in stack.cli("export").splitlines() if "dave" in line)
    apply_edited(stack, tmp_path, daves_line, "", "--confirm", "3600")
    apply_edited(stack, tmp_path, before["bob"], generate_pair().public, "--confirm", "3600")
    deadline = stack.get("/topologies/vp/history")[-1]["confirm_by"]

    stack.cli("vpn", "remove", "alice")
    assert not arrives(laptop, "vm1", VM1[0])
    stack.cli("vpn", "remove", "bob")
    add(stack, "carol", "--replace")
    carols_key = keys_of(stack)["carol"]
    assert "vswitchctl confirm vp" in stack.call("vpn", "remove", "dave").stderr
    assert "vswitchctl confirm vp" in stack.call("vpn", "add", "erin", "--network", "vms").stderr
    assert stack.get("/topologies/vp/history")[-1]["confirm_by"] == deadline

    apply_edited(stack, tmp_path, "The comments stay", "Time is up", "--no-wait", "--confirm", "1")
    until(lambda: stack.get("/topologies/vp/history")[-1]["by_timer"], "the timer rolls the changes back")
    until(lambda: stack.in_sync("vp"), "the rollback is in effect")
    assert keys_of(stack) == {"alice": "", "bob": "", "carol": carols_key, "dave": before["dave"]}
    assert not arrives(laptop, "vm1", VM1[0])


def test_the_timer_does_not_revive_a_key_that_was_revoked_under_another_name(
    stack: Stack, net: Internet, tmp_path: Path
) -> None:
    laptop = net.connect("laptop", add(stack, "alice"))
    until_connects(laptop, "vm1", VM1[0])
    key = keys_of(stack)["alice"]
    placeholder = generate_pair().public
    apply_edited(stack, tmp_path, key, placeholder, "--confirm", "3600")
    apply_edited(stack, tmp_path, "alice", "alicia", "--confirm", "3600")
    apply_edited(stack, tmp_path, placeholder, key, "--confirm", "3600")
    stack.cli("vpn", "remove", "alicia")
    apply_edited(stack, tmp_path, "The comments stay", "Time is up", "--no-wait", "--confirm", "1")
    until(lambda: stack.get("/topologies/vp/history")[-1]["by_timer"], "the timer rolls the changes back")
    until(lambda: stack.in_sync("vp"), "the rollback is in effect")
    assert keys_of(stack) == {"alice": ""}
    assert not arrives(laptop, "vm1", VM1[0])


def test_a_rollback_after_a_revocation_undoes_the_unconfirmed_change(
    stack: Stack, net: Internet, tmp_path: Path
) -> None:
    key = generate_pair().public
    stack.cli("vpn", "add", "alice", "--network", "vms", "--key", key)
    apply_edited(stack, tmp_path, "ports: 22", "ports: 23", "--confirm", "3600")
    stack.cli("vpn", "remove", "alice")
    stack.cli("rollback", "--yes")
    assert "ports: 22" in stack.cli("export")
    assert keys_of(stack) == {"alice": ""}


def test_a_file_needs_overwrite_to_undo_a_revocation_that_has_outlasted_a_timer(
    stack: Stack, net: Internet, tmp_path: Path
) -> None:
    add(stack, "bob")
    line = f"  alice: {{kind: wireguard, tenant: red, network: vms, key: {generate_pair().public}}}\n"
    apply_edited(stack, tmp_path, "22}\nnodes:\n", f"23}}\nnodes:\n{line}", "--confirm", str(int(scaled(8))))
    stack.cli("vpn", "remove", "alice")
    until(lambda: stack.get("/topologies/vp/history")[-1]["by_timer"], "the timer rolls the change back")
    assert "would undo" in stack.call("apply", str(tmp_path / "vp.yaml"), "--yes").stderr
    assert "alice" not in keys_of(stack)


def test_the_timer_of_a_restored_change_revives_no_key(stack: Stack, net: Internet, tmp_path: Path) -> None:
    add(stack, "alice")
    add(stack, "bob")
    keys = keys_of(stack)
    apply_edited(stack, tmp_path, keys["alice"], generate_pair().public, "--confirm", str(int(scaled(6))))
    stack.cli("db", "backup", str(tmp_path / "backup"))
    stack.cli("confirm", "vp")
    keys = keys_of(stack)
    stack.cli("db", "restore", str(tmp_path / "backup"), "--yes")
    until(lambda: stack.get("/topologies/vp/history")[-1]["by_timer"], "the timer rolls the change back")
    assert keys_of(stack) == keys


def test_the_key_of_the_hub_lasts_and_stays_secret(stack: Stack, net: Internet, tmp_path: Path) -> None:
    config = add(stack, "alice")
    laptop = net.connect("laptop", config)
    until_connects(laptop, "vm1", VM1[0])
    file = stack.state_dir / "vpn/vp/red.key"
    hub_key = file.read_text()
    stack.cli("db", "backup", str(tmp_path / "backup"))
    stack.call("doctor", "--bundle", str(tmp_path / "bundle.tar.gz"))
    with tarfile.open(tmp_path / "bundle.tar.gz") as bundle:
        bundle.extractall(tmp_path / "bundle", filter="data")
    secrets = hub_key.strip(), config.partition("PrivateKey = ")[2][:44]
    for path in (tmp_path / "backup", *(tmp_path / "bundle").rglob("*"), *stack.state_dir.rglob("*")):
        if path.is_file() and path != file:
            assert not any(secret.encode() in path.read_bytes() for secret in secrets), path

    stack.kill_daemon()
    assert connects(laptop, "vm1", VM1[0])
    for namespace in (HUB, "alice"):  # A reboot loses these.
        run("ip", "netns", "del", namespace)
    file.unlink()
    stack.cli("up")
    until(lambda: "vpn new-key" in stack.call("status").stdout, "status reports the lost key")
    assert stack.call("status").returncode != 0
    assert "lacks its private key" in stack.call("vpn", "add", "bob", "--network", "vms").stderr
    assert not file.exists()

    file.touch(0o600)
    file.write_text(hub_key)
    until_connects(laptop, "vm1", VM1[0])
    stack.cli("status")
    new_key = stack.json("vpn", "new-key", "--tenant", "red", "--yes")["key"]
    assert new_key in stack.cli("vpn", "config", "alice")
    until(lambda: new_key in inside("wg", "show", HUB, "public-key", namespace=HUB), "the hub has its key")
    stack.cli("status")
    # A session that the hub has kept would carry the laptop's packets for up to three minutes.
    assert not arrives(laptop, "vm1", VM1[0])
    inside("ip", "link", "del", f"wg{laptop}", namespace=laptop)
    phone = net.connect("phone", config.replace(pair_of(b64decode(hub_key)).public, new_key))
    until_connects(phone, "vm1", VM1[0])


def test_the_plan_prints_the_rule_that_opens_the_firewall(stack: Stack, net: Internet) -> None:
    run("nft", "add table inet vp; add chain inet vp in { type filter hook input priority 0; policy drop; }")
    try:
        run("nft", "add rule inet vp in iif lo accept")
        added = stack.call("vpn", "add", "alice", "--network", "vms")
        laptop = net.connect("laptop", added.stdout)
        assert not connects(laptop, "vm1", VM1[0])
        (warning,) = (line for line in added.stderr.splitlines() if "firewall" in line)
        run("sh", "-c", warning.rpartition(": ")[2])
        until_connects(laptop, "vm1", VM1[0])
        plan = stack.call("vpn", "add", "bob", "--network", "vms", "--dry-run")
        assert "firewall" not in plan.stdout + plan.stderr
    finally:
        run("nft", "delete table inet vp")


def test_python_adds_and_removes_a_client(stack: Stack, net: Internet, monkeypatch) -> None:
    for name in ("VSWITCHCTL_RUN_DIR", "VSWITCHCTL_STATE_DIR"):
        monkeypatch.setenv(name, stack.env[name])
    pair = generate_pair()
    with Client() as client:
        config = client.add_vpn_client("vp", "alice", network="vms", key=pair.public)
        assert f"Endpoint = {HOST_ADDRESS}:51820" in config
        laptop = net.connect("laptop", config.replace("YOUR_PRIVATE_KEY", pair.private))
        until_connects(laptop, "vm1", VM1[0])
        assert [view.connected for view in client.vpn_clients()] == [True]
        client.remove_vpn_client("vp", "alice")
        assert not arrives(laptop, "vm1", VM1[0])
    assert stack.cli("export") == SITE


def test_status_reports_a_tun_device_that_has_lost_its_program(stack: Stack, tmp_path: Path) -> None:
    file = tmp_path / "tun.yaml"
    file.write_text(json.dumps({"name": "vp", "nodes": {"server": {"kind": "tun", "ip": "10.8.0.1/24"}}}))
    stack.apply(file)
    stack.cli("status")
    inside(sys.executable, "-c", OPEN_TUN, namespace="server")
    until(lambda: "the program behind device tun0" in stack.call("status").stdout, "status reports the loss")
