"""Remedies and system calls suit hosts other than Debian."""

import hashlib
import os
import platform
import re
import signal
import subprocess
import tomllib
from pathlib import Path

import pytest

from tests.support.paths import ROOT
from vswitchctl.cli.common import context
from vswitchctl.cli.main import run
from vswitchctl.daemon.system_files import SOURCE_DIRECTORY, SYSTEM_FILES
from vswitchctl.distribution import DNSMASQ, OPEN_VSWITCH, Package, install_remedy
from vswitchctl.drivers import apparmor, host_firewall
from vswitchctl.drivers.firewall_chains import Chain
from vswitchctl.drivers.libvirt import hooks, units
from vswitchctl.drivers.processes.pidfile import end_process, wait_exit

ROCKY = {"ID": "rocky", "ID_LIKE": "rhel centos fedora"}


@pytest.mark.parametrize(
    ("release", "package", "remedy"),
    [
        ({"ID": "debian"}, DNSMASQ, "'apt install dnsmasq-base'"),
        ({"ID": "linuxmint", "ID_LIKE": "ubuntu"}, OPEN_VSWITCH, "'apt install openvswitch-switch'"),
        ({"ID": "fedora"}, OPEN_VSWITCH, "'dnf install openvswitch'"),
        (ROCKY, DNSMASQ, "'dnf install dnsmasq'"),
        (ROCKY, OPEN_VSWITCH, "Fast Datapath"),
        ({"ID": "arch"}, DNSMASQ, "install dnsmasq with your package manager"),
    ],
)
def test_a_remedy_names_the_package_of_the_distribution(
    release: dict[str, str], package: Package, remedy: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(platform, "freedesktop_os_release", lambda: release)
    assert remedy in install_remedy(package)


@pytest.mark.parametrize(
    ("file", "services"),
    [
        ("run/libvirt/libvirt-sock", "libvirtd"),
        ("usr/lib/systemd/system/virtqemud.service", "libvirtd"),
        ("run/libvirt/virtqemud-sock", "virtnetworkd virtqemud"),
        ("etc/systemd/system/sockets.target.wants/virtqemud.socket", "virtnetworkd virtqemud"),
    ],
)
def test_a_remedy_names_the_libvirt_daemons_in_use(
    file: str, services: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(units, "ROOT", tmp_path)
    (tmp_path / file).parent.mkdir(parents=True)
    (tmp_path / file).touch()
    assert units.restart_command() == f"systemctl restart {services}"


@pytest.mark.parametrize(
    ("enforce", "boolean", "is_denied"),
    [("1", "0 0", True), ("1", "0 1", True), ("1", "1 1", False), ("0", "0 0", False), ("1", "", False)],
)
def test_selinux_denies_hooks_only_if_it_enforces_a_boolean_that_is_off(
    enforce: str, boolean: str, is_denied: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(hooks, "SELINUX_FS", tmp_path)
    (tmp_path / "enforce").write_text(enforce)
    (tmp_path / "booleans").mkdir()
    if boolean:
        (tmp_path / "booleans/virt_hooks_unconfined").write_text(boolean)
    assert hooks.read_hook_state().is_denied_by_selinux is is_denied


@pytest.mark.parametrize(
    ("profile", "is_enforced"),
    [
        ("dnsmasq (enforce)", True),
        ("/usr/sbin/dnsmasq (enforce)", True),
        ("dnsmasq (complain)", False),
        ("dnsmasq//libvirt_leaseshelper (enforce)", False),
    ],
)
def test_only_an_enforced_profile_of_the_program_itself_is_blamed(
    profile: str, is_enforced: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(apparmor, "PROFILES", tmp_path / "profiles")
    assert not apparmor.is_enforced("dnsmasq")
    apparmor.PROFILES.write_text(f"libvirtd (enforce)\n{profile}\n")
    assert apparmor.is_enforced("dnsmasq") is is_enforced


@pytest.mark.parametrize(
    ("release", "file"), [({"ID": "debian"}, "/etc/nftables.conf"), (ROCKY, "/etc/sysconfig/nftables.conf")]
)
def test_a_remedy_names_the_ruleset_that_the_distribution_loads(
    release: dict[str, str], file: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(platform, "freedesktop_os_release", lambda: release)
    remedy = host_firewall._accept_in(
        Chain("inet", "filter", "forward"), [host_firewall._Match("iif br0", "")]
    )
    assert f" in {file} " in remedy.describe("Run")


@pytest.mark.parametrize("command", ["run", "up", "restart", "service install"])
def test_the_daemon_does_not_start_with_the_blake2_of_fips_mode(
    command: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(hashlib, "blake2b", hashlib.sha512)  # OpenSSL's hashes take no size and no key.
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr(context, "settings", lambda *_, **__: pytest.fail("the command has gone on"))
    assert run(command.split()) == 1
    assert "FIPS mode" in capsys.readouterr().err


def test_a_process_is_stopped_by_a_python_without_pidfd_functions(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(os, "pidfd_open", raising=False)
    monkeypatch.delattr(signal, "pidfd_send_signal", raising=False)
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process:
        assert not wait_exit(process.pid, 0)
        assert end_process(process.pid)
    assert process.returncode == -signal.SIGTERM
    assert wait_exit(process.pid, 0)


@pytest.mark.parametrize(
    ("pattern", "module"),
    [(r"\b(os|signal)\.pidfd_", "syscalls.py"), (r"\b(apt|apt-get|dnf) install", "distribution.py")],
)
def test_one_module_knows_how_hosts_differ(pattern: str, module: str) -> None:
    users = [file.name for file in SOURCE_DIRECTORY.rglob("*.py") if re.search(pattern, file.read_text())]
    assert users == [module]


def test_pip_installs_the_source_of_every_system_file() -> None:
    settings = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["setuptools"]
    patterns = settings["package-data"]["vswitchctl"]
    package_data = {path for pattern in patterns for path in SOURCE_DIRECTORY.glob(pattern)}
    assert {SOURCE_DIRECTORY / file.source for file in SYSTEM_FILES} <= package_data
    assert hooks.HOOK_SOURCE in package_data
