"""`vswitchctl service` sets up a host without the Debian package, as docs/how-to/install.md says."""

import pytest

from tests.support.installed.checkout import native_release
from tests.support.installed.host import Host
from tests.support.installed.hosts import Hosts
from tests.support.installed.packages import prepared_package
from tests.support.installed.roots import PLAIN_HOST, prepared_root
from vswitchctl.daemon.system_files import SOURCE_DIRECTORY, SYSTEM_FILES

COMMAND = "/opt/vswitchctl/bin/vswitchctl"
EXAMPLE = "/root/unpacked/usr/share/doc/vswitchctl/examples/two-tenants.yaml"
SETTINGS, HOOK = "/etc/vswitchctl/vswitchctl.conf", "/etc/libvirt/hooks/qemu.d/vswitchctl"
PING = "ip netns exec red-web1 ping -c 1 -w 60 10.1.0.13"


@pytest.fixture
def host(hosts: Hosts) -> Host:
    """Boot a host that has vswitchctl in a virtual environment.

    The host cannot download anything, so it takes the environment that pip has filled for the package.
    """
    package = prepared_package()
    host = hosts.boot("hv1", prepared_root(native_release(), PLAIN_HOST, package))
    host.upload(package, "/var/tmp/package.deb")
    host.run(f"""
        dpkg-deb --extract /var/tmp/package.deb /root/unpacked
        mv /root/unpacked/usr/lib/vswitchctl /opt
        sed -i '1s,/usr/lib,/opt,' {COMMAND}
    """)
    return host


def list_files(host: Host) -> set[str]:
    return set(host.run("find /etc /usr -xdev ! -type d -ipath '*vswitchctl*'").split())


def assert_refused(host: Host, command: str, reason: str) -> None:
    before = list_files(host)
    result = host.call(command)
    assert result.returncode == 1 and reason in result.stderr, result.stderr
    assert list_files(host) == before


def test_the_service_survives_a_reboot_and_can_be_uninstalled(host: Host) -> None:
    assert "systemctl restart libvirtd" in host.run(f"umask 077; {COMMAND} service install")
    for file in SYSTEM_FILES:
        assert host.path(file.path).read_bytes() == (SOURCE_DIRECTORY / file.source).read_bytes()
        assert host.path(file.path).stat().st_mode & 0o777 == file.mode
        assert host.path(file.path).parent.stat().st_mode & 0o777 == 0o755
    host.run(f"vswitchctl apply {EXAMPLE} --yes")
    host.reboot()
    host.wait_for_service()
    host.run(f"systemctl is-enabled vswitchctl-host-network; vswitchctl apply {EXAMPLE} --yes; {PING}")

    # An upgrade restarts the daemon, and keeps the administrator's changes.
    pid = host.run("systemctl show -P MainPID vswitchctl")
    host.run(f"echo 'log_level = DEBUG' >>{SETTINGS}; rm {HOOK}; vswitchctl service install")
    assert host.run("systemctl show -P MainPID vswitchctl") not in (pid, "0\n")
    assert "DEBUG" in host.path(SETTINGS).read_text() and not host.path(HOOK).exists()

    host.run("systemctl stop vswitchctl")
    host.write("/var/lib/vswitchctl/shared-nics/eno0", "lan/nodes/wan 1500\n")
    assert_refused(host, "vswitchctl service uninstall", "the host shares eno0")
    host.run("rm -r /var/lib/vswitchctl/shared-nics; vswitchctl up")

    assert f"Kept {SETTINGS}" in host.run("vswitchctl service uninstall")
    assert list_files(host) == {SETTINGS}
    assert not host.succeeds("pgrep -f '[/]var/lib/vswitchctl|[v]switchctl run'")
    host.run(PING)
    assert "not installed" in host.run(f"{COMMAND} service uninstall")

    host.run(f"{COMMAND} service install")
    assert host.path(HOOK).exists() and "two-tenants" in host.run("vswitchctl show topologies")


def test_an_installation_that_could_not_work_is_refused(host: Host) -> None:
    install = f"{COMMAND} service install"
    host.run("install -m 755 /bin/true /usr/local/bin/vswitchctl")
    assert_refused(host, install, "systemd would start /usr/local/bin/vswitchctl")
    host.run("rm /usr/local/bin/vswitchctl; mv /usr/sbin/tc /root")
    assert_refused(host, install, "apt install iproute2")
    host.run("mv /root/tc /usr/sbin")
    assert_refused(host, f"VSWITCHCTL_HOST=other {install}", "VSWITCHCTL_HOST")
    assert_refused(
        host, "/opt/vswitchctl/bin/python3 -m vswitchctl.cli.main service install", "bin/vswitchctl"
    )
    selinux = "mount -t tmpfs tmpfs /sys/fs; mkdir -p /sys/fs/selinux/booleans; cd /sys/fs/selinux"
    selinux += "; printf 1 >enforce; printf '0 0' >booleans/virt_hooks_unconfined"
    assert_refused(
        host, f'unshare --mount sh -c "{selinux}; {install}"', "setsebool -P virt_hooks_unconfined on"
    )


def test_the_debian_package_takes_over_and_then_refuses_the_commands(host: Host) -> None:
    host.run(f"{COMMAND} service install; vswitchctl apply {EXAMPLE} --yes")
    host.run("apt install -y /var/tmp/package.deb; vswitchctl restart; rm -r /opt/vswitchctl")
    assert "/usr/lib/vswitchctl/" in host.run("ps -o args= $(systemctl show -P MainPID vswitchctl)")
    host.run(f"vswitchctl status; {PING}")
    for verb in ("install", "uninstall"):
        assert_refused(host, f"vswitchctl service {verb}", "the Debian package vswitchctl manages")
    host.run("apt purge -y vswitchctl")
    assert list_files(host) == set()
