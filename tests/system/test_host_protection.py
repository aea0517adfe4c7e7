"""No endpoint reaches the IP stack of its host, and the product says so if one could."""

import re
import signal
import subprocess

import pytest

from tests.support.commands import run
from tests.support.scenarios.host_protection import (
    ON_SWITCH,
    TOPOLOGY,
    apply_topology,
    delete_filters,
    filtered_devices,
    reaching_the_host,
)
from tests.support.traffic import frames
from tests.support.traffic.host_stack import listening
from tests.support.traffic.pings import until_pinged
from tests.support.traffic.qdisc_drops import QdiscDrops
from tests.support.waiting import until


def protection_findings(stack, code):
    return [finding for finding in stack.json("doctor", code=code) if finding["check"] == "host protection"]


@pytest.mark.ci
def test_no_frame_reaches_the_host_with_or_without_the_daemon(stack, tmp_path):
    apply_topology(stack, tmp_path)
    assert reaching_the_host() == set()
    stack.kill_daemon()
    assert reaching_the_host() == set()

    # The same frames do arrive without the filters, and `doctor` names each device.
    devices = filtered_devices()
    delete_filters()
    assert {text.rpartition(" on ")[2] for text in reaching_the_host()} >= {"lbr"}
    reported = " ".join(one["found"] for one in protection_findings(stack, 1) if one["level"] == "error")
    assert set(re.findall(r"device '(\S+)' lacks", reported)) == devices

    stack.cli("up")
    until(lambda: filtered_devices() == devices, "the daemon has added the filters to the existing devices")
    until(lambda: stack.in_sync("guarded"), "the pass has ended")
    assert reaching_the_host() == set()
    assert [finding["level"] for finding in protection_findings(stack, 0)] == ["ok"]
    assert not [finding for finding in stack.json("doctor") if finding["check"] == "tc"]


@pytest.mark.ci
def test_only_the_filters_of_former_uplinks_are_deleted_from_other_devices(stack, tmp_path):
    """The WireGuard device has a filter with the same handle, and the host's kernel may lack WireGuard."""
    run("ip", "link", "add", "tunnel", "type", "veth", "peer", "name", "former")
    try:
        for device, verdict in ("tunnel", 0), ("former", 2):
            run("tc", "qdisc", "add", "dev", device, "clsact")
            where = "dev", device, "ingress", "pref", "1", "handle", "0x76", "protocol", "all"
            run("tc", "filter", "add", *where, "bpf", "da", "bytecode", f"1,6 0 0 {verdict}")
        apply_topology(stack, tmp_path)
        until(lambda: "former" not in filtered_devices(), "the former uplink has lost its filter")
        assert "tunnel" in filtered_devices()
    finally:
        run("ip", "link", "del", "tunnel")


@pytest.mark.alone
def test_an_upgrade_adds_the_filters_while_traffic_continues(stack, tmp_path):
    apply_topology(stack, tmp_path)
    devices = filtered_devices()
    stack.kill_daemon()
    delete_filters()
    drops = QdiscDrops(run)
    # The ping of iputils would occupy a CPU. See PING in tests/multihost/test_rolling_upgrade.py.
    argv = ["ip", "netns", "exec", "red1", "busybox", "ping", "-i", "0.01", "-w", "120", "10.1.0.2"]
    with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True) as ping:
        stack.cli("up")
        until(lambda: filtered_devices() == devices and stack.in_sync("guarded"), "the filters are in place")
        assert reaching_the_host() == set()
        ping.send_signal(signal.SIGINT)
        replies = sorted(map(int, re.findall(r" seq=(\d+) ttl", ping.stdout.read())))
    assert replies and len(set(replies)) == len(replies), "no reply is duplicated"
    lost = set(range(replies[-1])) - set(replies)
    assert len(lost) <= drops.count(), f"only the attachment of a qdisc may lose a ping: {lost}"


def test_a_new_device_is_protected_before_its_first_frame(stack, tmp_path):
    """A program in the namespace sends as soon as the daemon has created the device again."""
    apply_topology(stack, tmp_path)
    frame = frames.ipv4(ON_SWITCH.mac, frames.BROADCAST, ON_SWITCH.ip, "192.0.2.1", 17, frames.udp(1, 1))
    with listening() as received_from, frames.packet_socket("red1", "lo") as sock:
        for _ in range(5):
            run("ip", "-n", "red1", "link", "delete", "eth0")
            until(lambda: send_burst(sock, frame) > 0, "the new device has sent frames")
            until_pinged("red1", "10.1.0.2", "the new device forwards")
        assert received_from(ON_SWITCH.mac) == set()


def send_burst(sock, frame):
    sent = 0
    for _ in range(200_000):
        try:
            sent += bool(sock.sendto(frame, ("eth0", 0)))
        except OSError:  # the device is missing or down
            continue
        if sent == 200:
            break
    return sent


@pytest.mark.parametrize(
    "damage",
    [
        "qdisc del dev lbr clsact",
        "filter del dev lbr ingress",
        "filter replace dev lbr ingress protocol all pref 1 handle 0x76 bpf da bytecode '1,6 0 0 0'",
    ],
)
def test_the_daemon_repairs_a_filter_that_was_deleted_or_altered(stack, tmp_path, damage):
    apply_topology(stack, tmp_path)
    run("sh", "-c", f"tc {damage}")
    until(lambda: "'1,6 0 0 2'" in run("tc", "filter", "show", "dev", "lbr", "ingress"), "it is repaired")
    assert reaching_the_host() == set()


def test_verify_fails_while_another_filter_lets_frames_pass(stack, tmp_path):
    apply_topology(stack, tmp_path)
    proven = stack.json("verify", "guarded")
    assert proven["protections"] == {"checked": len(filtered_devices()), "failed": []}
    assert {pair["status"] for pair in proven["isolation"]} == {"holds"}

    foreign = "dev lbr ingress protocol all pref 1 handle 1 bpf"
    run("sh", "-c", f"tc filter add {foreign} da bytecode '1,6 0 0 0'")
    assert reaching_the_host()
    result = stack.call("verify", "guarded")
    assert result.returncode == 1
    assert "the flows match the topology" not in result.stdout and "holds" not in result.stdout
    assert "on device 'lbr', a tc ingress filter of another program" in result.stderr
    until(lambda: stack.get("/topologies")[0]["status"] == "failed", "the topology is not in sync")
    assert [finding["entity"] for finding in protection_findings(stack, 1)] == ["nodes/lbr"]

    run("sh", "-c", f"tc filter del {foreign}")
    until(lambda: stack.in_sync("guarded"), "the daemon has seen that the filter is gone")
    stack.cli("verify", "guarded")


def test_plan_and_verify_say_that_a_foreign_bridge_leads_to_the_host(stack, tmp_path):
    text = TOPOLOGY.replace("kind: linux-bridge", "kind: linux-bridge, external: true")
    run("sh", "-c", "ip link add lbr type bridge && ip link set lbr up")
    try:
        sentence = "Linux bridge 'lbr' belongs to another program and is connected to the host"
        file = tmp_path / "guarded.yaml"
        file.write_text(text)
        assert sentence in stack.call("plan", str(file)).stdout
        apply_topology(stack, tmp_path, text)
        assert sentence not in stack.cli("plan", str(file)), "only the change that adds the bridge warns"
        assert f"assumed: {sentence}" in stack.cli("verify", "guarded")
        assert "lbr" not in filtered_devices()
    finally:
        stack.cli("destroy", "guarded", "--yes")
        run("ip", "link", "delete", "lbr")


def test_an_address_on_our_linux_bridge_is_reported_as_unreachable(stack, tmp_path):
    apply_topology(stack, tmp_path)
    run("ip", "address", "add", "10.1.0.254/24", "dev", "lbr")
    warnings = [finding["found"] for finding in stack.json("doctor") if finding["check"] == "addresses"]
    assert (
        len(warnings) == 1
        and "10.1.0.254/24 is unreachable. The address is on Linux bridge 'lbr'" in warnings[0]
    )
