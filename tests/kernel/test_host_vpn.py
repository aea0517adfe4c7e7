"""The VMs follow the host into a WireGuard VPN with routing rules, and the host's own paths stay the same."""

from base64 import b64encode
from contextlib import contextmanager

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, PublicFormat
from pyroute2 import WireGuard

from tests.support.commands import run
from tests.support.scenarios.rented_server import FAR4, FAR6, HOST, HOST4, PROVIDER, host_settings, serving
from tests.support.scenarios.used_host import (
    PATHS_OF_THE_HOST,
    PATHS_OF_THE_VM,
    TOPOLOGY,
    problems,
    record,
    reload_saved_ruleset,
    used_host,
)
from tests.support.waiting import until
from vswitchctl.drivers.netns import run_in_namespace

INSIDE4, INSIDE6, MARK = "100.64.0.2", "fd00:64::2", 51820
SETUP = f"""
ip address add {INSIDE4}/24 dev wg0; ip address add {INSIDE6}/64 dev wg0; ip link set wg0 up
ip -n {PROVIDER} address add 100.64.0.1/24 dev wg0; ip -n {PROVIDER} address add fd00:64::1/64 dev wg0
ip -n {PROVIDER} link set wg0 up
for version in -4 -6; do
    ip $version route add default dev wg0 table 52
    ip $version rule add pref 5210 fwmark {MARK} table main
    ip $version rule add pref 5270 table 52
done
ip route add throw 203.0.113.0/24 table 52; ip route add throw 192.168.50.0/24 table 52
ip route add throw fd00:50::/64 table 52
"""
"""As with an exit node of Tailscale, the table of the VPN comes before the main table."""
CLEANUP = """
ip link delete wg0
for version in -4 -6; do
    ip $version route flush table 52; ip $version rule delete pref 5210; ip $version rule delete pref 5270
done
"""


def configure(own, other, mark, **peer):
    private = own.private_bytes(Encoding.Raw, PrivateFormat.Raw, NoEncryption())
    public = other.public_key().public_bytes(Encoding.Raw, PublicFormat.Raw)
    peer |= {"public_key": b64encode(public).decode(), "allowed_ips": ["0.0.0.0/0", "::/0"]}
    with WireGuard() as wireguard:
        wireguard.set(
            "wg0", private_key=b64encode(private).decode(), listen_port=MARK, fwmark=mark, peer=peer
        )


@contextmanager
def wireguard_vpn():
    client, server = X25519PrivateKey.generate(), X25519PrivateKey.generate()
    run("ip", "link", "add", "wg0", "type", "wireguard")
    try:
        run("ip", "-n", PROVIDER, "link", "add", "wg0", "type", "wireguard")
        configure(client, server, MARK, endpoint_addr="203.0.113.1", endpoint_port=MARK)
        run_in_namespace(
            PROVIDER, lambda: configure(server, client, 0, endpoint_addr=HOST4, endpoint_port=MARK)
        )
        run("sh", "-ec", SETUP)
        yield
    finally:
        run("sh", "-c", CLEANUP)


def test_only_the_traffic_of_the_file_changes(stack, tmp_path):
    asked_for = {
        ("web1", FAR4, 80): f"{PROVIDER} saw {INSIDE4}",
        ("web1", FAR6, 80): f"{PROVIDER} saw {INSIDE6}",
    }

    def assert_open(expected, step):
        paths = *PATHS_OF_THE_HOST, *PATHS_OF_THE_VM
        until(lambda: record(*paths).items() >= expected.items(), f"the connections work {step}")
        assert record(*paths) == expected, step

    with used_host(), wireguard_vpn():
        until(lambda: len(record((HOST, FAR4, 80), (HOST, FAR6, 80))) == 2, "the VPN is up")
        before, settings = record(*PATHS_OF_THE_HOST), host_settings()
        assert before[HOST, FAR6, 80] == f"{PROVIDER} saw {INSIDE6}"
        (tmp_path / "t.yaml").write_text(TOPOLOGY)
        stack.apply(tmp_path / "t.yaml")
        with serving("web1"):
            assert_open(before | asked_for, "after the apply")
            assert problems(stack) == []
            reload_saved_ruleset(tmp_path / "saved.conf")
            assert_open(before | asked_for, "after a reload")
        stack.cli("destroy", "t", "--yes")
        assert (record(*PATHS_OF_THE_HOST), host_settings()) == (before, settings)
