"""The installed package imports a Mininet shape, runs an app on it, and pings."""

from pathlib import Path

from tests.support.installed.checkout import native_release
from tests.support.installed.hosts import Hosts
from tests.support.installed.packages import prepared_package
from tests.support.installed.roots import PLAIN_HOST, prepared_root

MININET = Path("/usr/lib/python3/dist-packages/mininet")
IMPORT = "vswitchctl import mininet --topo linear,2 --output /root/lab.yaml"


def test_the_installed_package_runs_a_mininet_lab(hosts: Hosts) -> None:
    package = prepared_package()
    host = hosts.boot("hv1", prepared_root(native_release(), PLAIN_HOST, package))
    host.install_package(package)
    assert "apt install mininet" in host.call(IMPORT).stderr

    for module in MININET.glob("*.py"):  # The host can download nothing.
        host.upload(module, str(module))
    host.run(IMPORT)
    host.run("vswitchctl app run ryu.app.simple_switch_13 >/root/app.log 2>&1 &")
    host.run("vswitchctl apply /root/lab.yaml --yes")
    host.run("vswitchctl ping --all --timeout 60")
