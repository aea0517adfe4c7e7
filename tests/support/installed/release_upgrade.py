"""Upgrade a running host from Debian 12 to 13, as docs/how-to/upgrade.md describes."""

import shutil
import tempfile
from pathlib import Path

from tests.support.installed.checkout import RELEASES
from tests.support.installed.disk import Disk
from tests.support.installed.host import Host
from tests.support.installed.roots import APT_INSTALL, MAKE_BOOTABLE, prepare_bare_root

UPGRADE_TIMEOUT = 1800

# A booted host has no network, so the packages of the next release are downloaded before the boot.
INSTALL = f"""
apt-get -q update
{APT_INSTALL} /vswitchctl.deb systemd-sysv iputils-ping procps busybox
# The upgrade must not restore the script that loads the kernel module.
dpkg-divert --no-rename /usr/share/openvswitch/scripts/ovs-kmod-ctl
cp /etc/resolv.conf /root
{MAKE_BOOTABLE}
mount --bind /root/resolv.conf /etc/resolv.conf
find /etc/apt -name '*.list' -exec sed -i 's/{RELEASES[12]}/{RELEASES[13]}/' {{}} +
apt-get -q update
apt-get -q full-upgrade -y --no-install-recommends --download-only
"""

TOPOLOGY = """
name: office
networks:
  web: {subnets: 10.1.0.0/24, dhcp: true}
nodes:
  br-a: {kind: bridge}
  web1: {kind: namespace, bridge: br-a, interfaces: {eth0: {network: web, ip: 10.1.0.11/24}}}
  web2: {kind: namespace, bridge: br-a, interfaces: {eth0: {network: web, ip: 10.1.0.12/24}}}
"""


def try_release_upgrade(package: Path) -> None:
    """Check that the package and its data survive, and that it then uses the system's OpenSSL."""
    with tempfile.TemporaryDirectory() as directory:
        print("==> installing the package on Debian 12, and downloading Debian 13", flush=True)
        disk = Disk.overlay(prepare_bare_root(12), Path(directory, "disk"))
        disk.install(INSTALL, shutil.copyfile(package, Path(directory, "vswitchctl.deb")))
        host = Host("hv1", disk)
        try:
            host.boot()
            host.wait_for_service()
            host.write("/root/office.yaml", TOPOLOGY)
            host.run("""
                vswitchctl apply /root/office.yaml --yes
                vswitchctl pki init
                vswitchctl pki issue --here --address 127.0.0.1
                vswitchctl db init 127.0.0.1
                vswitchctl db backup /root/before-upgrade.db
            """)
            _upgrade_debian(host)
            _check_before_and_after_reboot(host)
            assert host.run("realpath /usr/lib/vswitchctl/lib/libssl.so.3").endswith("-gnu/libssl.so.3\n")
        finally:
            host.power_off()
    print("==> the package survives the upgrade to Debian 13", flush=True)


def _upgrade_debian(host: Host) -> None:
    print("==> upgrading the host to Debian 13", flush=True)
    upgrade = host.call("apt-get -q full-upgrade -y --no-install-recommends 2>&1", UPGRADE_TIMEOUT)
    assert upgrade.returncode == 0, upgrade.stdout
    host.run("grep ^13 /etc/debian_version; apt-get -q autoremove -y")
    assert "install ok installed" in host.run("dpkg --status vswitchctl"), upgrade.stdout


def _check_before_and_after_reboot(host: Host) -> None:
    _check_network(host)
    host.reboot()
    _check_network(host)


def _check_network(host: Host) -> None:
    host.wait_for_service()
    host.run("until ip netns exec web1 ping -c 1 -W 1 10.1.0.12; do sleep 0.5; done")
    lease = host.run("ip netns exec web1 busybox udhcpc -i eth0 -n -q -s /bin/true -t 60 -T 1 2>&1")
    assert "lease of 10.1.0.11 obtained" in lease
