"""An upgrade from the previous release's package asks nothing, and keeps the settings and the traffic."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support.installed.checkout import native_release
from tests.support.installed.host import Host
from tests.support.installed.hosts import Hosts
from tests.support.installed.packages import prepared_package
from tests.support.installed.previous_release import VERSION, previous_package
from tests.support.installed.rack import Rack
from tests.support.installed.roots import PLAIN_HOST, prepared_root

pytestmark = pytest.mark.timeout(900)

DEFAULTS = "/usr/share/vswitchctl/defaults"
SETTINGS = "/etc/vswitchctl/vswitchctl.conf"
LOGROTATE = "/etc/logrotate.d/vswitchctl"
NETWORK_HOOK, QEMU_HOOK = (f"/etc/libvirt/hooks/{kind}.d/vswitchctl" for kind in ("network", "qemu"))
BOOT_SCRIPT, BOOT_UNIT = "/etc/vswitchctl/host-network", "/etc/systemd/system/vswitchctl-host-network.service"
FILES = (SETTINGS, LOGROTATE, NETWORK_HOOK, QEMU_HOOK, BOOT_SCRIPT, BOOT_UNIT)
NEW_LINE = "# A line of the next release.\n"


def boot(hosts: Hosts, name: str, rack: Rack | None = None) -> Host:
    root = prepared_root(native_release(), PLAIN_HOST, prepared_package(native_release()))
    return hosts.boot(name, root, rack.plug_nics if rack else None)


def install(host: Host, package: Path) -> subprocess.CompletedProcess[str]:
    """Run apt without a terminal. A question of dpkg would read the end of the input, and fail."""
    host.upload(package, "/var/tmp/package.deb")
    return host.call("unset DEBIAN_FRONTEND; apt install -y /var/tmp/package.deb 2>&1")


def upgrade(host: Host, package: Path) -> str:
    result = install(host, package)
    assert result.returncode == 0, result.stdout
    host.wait_for_service()
    assert host.run("dpkg --audit") == ""
    return result.stdout


def with_changed_files(package: Path, directory: Path) -> Path:
    """Return a copy of the package in which every file for /etc has one more line."""
    tree, changed = directory / "tree", directory / "next.deb"
    subprocess.run(["dpkg-deb", "--raw-extract", package, tree], check=True)
    for file in FILES:
        (shipped,) = tree.glob(f"**{file}")
        shipped.write_text(shipped.read_text() + NEW_LINE)
    subprocess.run(["dpkg-deb", "-Znone", "--build", tree, changed], check=True)
    shutil.rmtree(tree)
    return changed


def read_files(host: Host) -> dict[str, str]:
    return {file: host.path(file).read_text() for file in FILES if host.path(file).exists()}


def test_edited_files_survive_a_failed_upgrade_an_upgrade_and_a_removal(hosts: Hosts, tmp_path: Path) -> None:
    host, package = boot(hosts, "hv1"), with_changed_files(prepared_package(native_release()), tmp_path)
    upgrade(host, previous_package())
    host.run(f"""
        ip address add 192.0.2.1/32 dev lo
        vswitchctl cluster init --address 192.0.2.1
        sed -i s/weekly/daily/ {LOGROTATE}
        rm {NETWORK_HOOK}
    """)
    before = read_files(host)
    assert "\npeer_listen = 192.0.2.1" in before[SETTINGS]

    # dpkg cannot unpack the package while another package owns one of its files.
    host.run(f"""
        cd /var/tmp
        install -D /dev/null obstacle{DEFAULTS}{SETTINGS}
        mkdir obstacle/DEBIAN
        printf '%s\\n' 'Package: obstacle' 'Version: 1' 'Architecture: all' >obstacle/DEBIAN/control
        dpkg-deb --build obstacle
        dpkg -i obstacle.deb
    """)
    assert "trying to overwrite" in install(host, package).stdout
    assert VERSION in host.run("vswitchctl --version; vswitchctl restart; dpkg --purge obstacle")
    assert read_files(host) == before

    output = upgrade(host, package)
    after = before | {file: before[file] + NEW_LINE for file in (QEMU_HOOK, BOOT_SCRIPT, BOOT_UNIT)}
    assert read_files(host) == after
    assert {file for file in FILES if f"{DEFAULTS}{file}" in output} == {SETTINGS, LOGROTATE, NETWORK_HOOK}
    host.run(f"test -x {QEMU_HOOK}; test -x {BOOT_SCRIPT}; ss -Hltn | grep 192.0.2.1:6644")

    host.run("apt remove -y vswitchctl")
    assert read_files(host) == after
    assert DEFAULTS not in upgrade(host, package)
    assert read_files(host) == after

    leftovers = "find /etc /usr /var/lib /run -name '*vswitchctl*' -o -path /etc/libvirt"
    assert host.run(f"apt purge -y vswitchctl >&2; {leftovers}") == ""

    # A first installation creates all files, and dpkg does not know them.
    upgrade(host, package)
    assert [text.endswith(NEW_LINE) for text in read_files(host).values()] == [True] * len(FILES)
    assert host.run(f"apt purge -y vswitchctl >&2; {leftovers}") == ""
