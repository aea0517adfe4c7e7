"""A laptop and an office connect to the installed service, before and after a reboot.

Run scripts/prepare-installed before you run this file by hand.
"""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.commands import inside, run
from tests.support.daemon.service_limits import assert_confined
from tests.support.installed.checkout import native_release
from tests.support.installed.host import Host
from tests.support.installed.hosts import Hosts
from tests.support.installed.packages import prepared_package
from tests.support.installed.roots import PLAIN_HOST, cache_directory
from tests.support.scenarios.vpn import DESK, OFFICE_SUBNETS, Internet, internet
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.queries.vpn import hub_name

SITE = """\
name: firm
networks:
  vms: {subnets: [10.1.0.0/24, "fd00:1::/64"], gateway: [10.1.0.1, "fd00:1::1"], dhcp: true}
routers:
  edge: {networks: vms, through_host: true}
acls:
  web: [{direction: in, action: allow, protocol: tcp, ports: 80}]
nodes:
  br0: {kind: bridge}
  vm1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: vms, ip: [10.1.0.9/24, "fd00:1::9/64"]}}}
"""
VM1 = ("10.1.0.9", "fd00:1::9")
HUB = hub_name("firm", "firm")
PAGE = "x" * 20_000
"""The page needs segments of the full size."""


def power_on(host: Host) -> None:
    """Plug the host in. It gets a new network namespace, but shares the modules, so unload WireGuard's."""
    run("modprobe", "--remove", "wireguard")
    pair = (
        f"host{host.pid}",
        "up",
        "master",
        "switch",
        "type",
        "veth",
        "peer",
        "eth0",
        "netns",
        str(host.pid),
    )
    inside("ip", "link", "add", *pair, namespace="internet")
    for command in (
        "link set eth0 up",
        "address add 192.0.2.3/24 dev eth0",
        "route add default via 192.0.2.2",
    ):
        run("nsenter", "--target", str(host.pid), "--net", "ip", *command.split())


def url_of(address: str) -> str:
    return f"http://[{address}]/" if ":" in address else f"http://{address}/"


@contextmanager
def serving_page(namespace: str, directory: Path) -> Iterator[None]:
    (directory / "index.html").write_text(PAGE)
    with subprocess.Popen(["ip", "netns", "exec", namespace, "busybox", "httpd", "-fh", directory]) as server:
        try:
            yield
        finally:
            server.terminate()


def assert_runs_on_the_kernel(host: Host) -> None:
    """No client is connected yet, so only the confined daemon can have had the module loaded."""
    assert_confined(int(host.run("systemctl show -p MainPID --value vswitchctl")), host.path("/proc"))
    until(lambda: host.succeeds("vswitchctl status"), "the host is healthy", scaled(30))
    assert HUB in host.run(f"ip -n {HUB} link show type wireguard")
    assert " br0 (internal)" in host.run("ovs-dpctl show system@ovs-system")


def assert_clients_connect(host: Host, net: Internet, configs: dict[str, str]) -> None:
    for machine, config in configs.items():
        net.connect(machine, config)
    host.run("ip netns exec vm1 busybox httpd -h /srv/www")
    fetch = ("curl", "--silent", "--show-error", "--noproxy", "*", "--max-time", f"{scaled(10):.0f}")
    for version in ("-4", "-6"):
        assert net.run_on("laptop", *fetch, version, "http://vm1.vms.internal/") == PAGE
    for vm, desk in zip(VM1, DESK, strict=True):
        assert inside(*fetch, url_of(vm), namespace="desk") == PAGE
        assert host.run(f"ip netns exec vm1 busybox wget -qO- '{url_of(desk)}'") == PAGE


def test_a_laptop_and_an_office_work_again_after_a_reboot(tmp_path: Path) -> None:
    # The name of a root depends on apt's lists, which this machine lacks. The cache has only the newest.
    (root,) = cache_directory().glob(f"{PLAIN_HOST.name}-{native_release()}-*")
    with internet(tmp_path) as net, Hosts() as hosts:
        desk = net.add_desk(net.machine("router"))
        host = hosts.boot("hv1", root, power_on)
        host.install_package(prepared_package())
        host.write("/srv/www/index.html", PAGE)
        host.write("/root/firm.yaml", SITE)
        host.run("vswitchctl apply /root/firm.yaml --yes")
        subnets = " ".join(f"--subnet {subnet}" for subnet in OFFICE_SUBNETS)
        configs = {
            "laptop": host.run("vswitchctl vpn add alice"),
            "router": host.run(f"vswitchctl vpn add office {subnets} --acl web --acl vpn-firm"),
        }
        with serving_page(desk, tmp_path):
            assert_runs_on_the_kernel(host)
            assert_clients_connect(host, net, configs)

            host.reboot()  # The devices of the clients end with the module.
            host.wait_for_service()
            assert_runs_on_the_kernel(host)
            assert_clients_connect(host, net, configs)
        assert host.journal("--quiet", "--unit=vswitchctl", "--priority=warning") == ""
