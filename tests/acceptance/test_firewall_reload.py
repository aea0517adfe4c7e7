"""Under systemd, `systemctl reload nftables` ends no connection, from an upgrade to the purge."""

import pytest

from tests.support.commands import run
from tests.support.installed.checkout import native_release
from tests.support.installed.packages import prepared_package
from tests.support.installed.previous_release import previous_package
from tests.support.installed.roots import PLAIN_HOST, prepared_root
from tests.support.scenarios.firewall_reload import TOPOLOGY, busy_connections
from tests.support.scenarios.rented_server import FAR4, HOST_SETUP, PROVIDER, PROVIDER_SETUP
from tests.support.waiting import until


@pytest.fixture
def provider():
    run("ip", "netns", "add", PROVIDER)
    yield
    run("ip", "netns", "delete", PROVIDER)


def plug_nic(host):
    run("ip", "-n", PROVIDER, "link", "add", "down0", "type", "veth", "peer", "eth0", "netns", str(host.pid))
    run("ip", "netns", "exec", PROVIDER, "sh", "-ec", PROVIDER_SETUP)


def count_holders(host):
    return int(host.run("grep -las 'vswitchctl-hold-tabl[e]' /proc/[0-9]*/cmdline | wc -l || true"))


def test_reloads_end_no_connection_of_the_service(provider, hosts):
    package = prepared_package()
    host = hosts.boot("hv1", prepared_root(native_release(), PLAIN_HOST, package), plug_nic)
    host.run(f"{HOST_SETUP}\ngrep -x 'flush ruleset' /etc/nftables.conf; systemctl start nftables")
    host.install_package(previous_package())
    host.write("/root/t.yaml", TOPOLOGY)
    host.run(f"vswitchctl apply /root/t.yaml --yes; ip netns exec web1 ping -c1 -w20 {FAR4}")
    with busy_connections(str(host.path("/run/netns/web1"))) as check:
        host.install_package(package)
        until(lambda: "held" in host.run("nft list tables"), "the new daemon holds its table")
        for verb in ("status", "stop", "start", "restart"):
            host.run(f"systemctl {verb} vswitchctl")
            for _ in range(5):
                host.run("systemctl reload nftables")
                check()
        host.run("systemctl restart nftables")
        until(lambda: count_holders(host) == 1, "only the last holder remains")

        host.upload(previous_package(), "/var/tmp/previous.deb")
        host.run("apt install -y --allow-downgrades /var/tmp/previous.deb")
        host.wait_for_service()
        until(lambda: count_holders(host) == 1, "the previous release has one holder too")
        host.run("systemctl reload nftables")
        check()
        host.install_package(package)
        until(lambda: count_holders(host) == 1, "the table is held again")
    host.run("apt purge -y vswitchctl")
    assert count_holders(host) == 0 and "vswitchctl" not in host.run("nft list tables")
