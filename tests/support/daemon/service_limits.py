"""Read the limits of the systemd unit, so that the tests' daemons run as the installed service does.

The meaning of each setting is from systemd.exec(5). `service_site/sitecustomize.py` applies the limits.
"""

import errno
import functools
import json
import os
import socket
import stat
import subprocess
from collections.abc import Iterator, Mapping
from pathlib import Path

from tests.support.daemon import seccomp
from tests.support.daemon.seccomp import Rule, fail_with
from tests.support.paths import ROOT

UNIT_FILE = ROOT / "vswitchctl" / "vswitchctl.service"
SITE_DIRECTORY = Path(__file__).with_name("service_site")

APPLIED_SETTINGS = {
    *("UMask", "LimitNOFILE", "CapabilityBoundingSet", "NoNewPrivileges"),
    *("SystemCallFilter", "SystemCallErrorNumber", "SystemCallArchitectures"),
    *("RestrictAddressFamilies", "RestrictNamespaces", "RestrictRealtime", "RestrictSUIDSGID"),
    "LockPersonality",
}
IGNORED_SETTINGS = {
    *("Type", "ExecStart", "KillMode", "Restart", "RestartSec", "TimeoutStartSec", "TimeoutStopSec"),
    *("RuntimeDirectory", "RuntimeDirectoryMode", "RuntimeDirectoryPreserve"),
    *("StateDirectory", "StateDirectoryMode", "KeyringMode"),
}
"""Settings that forbid the daemon nothing."""

NAMESPACE_FLAGS = {
    "time": 0x80,
    "mnt": 0x20000,
    "cgroup": 0x2000000,
    "uts": 0x4000000,
    "ipc": 0x8000000,
    "user": 0x10000000,
    "pid": 0x20000000,
    "net": 0x40000000,
}
"""The CLONE_NEW* flags of linux/sched.h."""

MODE_ARGUMENTS = {
    "chmod": 1,
    "fchmod": 1,
    "fchmodat": 2,
    "fchmodat2": 2,
    "creat": 1,
    "mkdir": 1,
    "mkdirat": 2,
    "mknod": 1,
    "mknodat": 2,
}
"""The system calls that set a file's mode, with the position of that argument."""

SCHED_DEADLINE = 6  # linux/sched.h
PER_LINUX = 0  # linux/personality.h

Settings = Mapping[str, list[str]]


def confining(environment: Mapping[str, str]) -> dict[str, str]:
    """Return a copy of the environment with which every daemon starts under the limits of the unit.

    Outside of pytest the copy is unchanged. The quickstart and the benchmarks use the same labs, and must not
    depend on systemd's tools.
    """
    if "PYTEST_VERSION" not in os.environ:
        return dict(environment)
    paths = os.pathsep.join(filter(None, [str(SITE_DIRECTORY), environment.get("PYTHONPATH")]))
    return {**environment, "PYTHONPATH": paths, "TEST_SERVICE_LIMITS": _encoded_limits()}


def unit_settings() -> Settings:
    """Return the words of each setting in the unit's [Service] section. Repeated settings add up."""
    section = UNIT_FILE.read_text().partition("\n[Service]\n")[2].partition("\n[")[0]
    settings: dict[str, list[str]] = {}
    for line in section.splitlines():
        if line and not line.startswith("#"):
            name, _, value = line.partition("=")
            assert value and not value.startswith("~"), f"the tests cannot apply '{line}' of the unit"
            settings.setdefault(name, []).extend(value.split())
    unknown = settings.keys() - APPLIED_SETTINGS - IGNORED_SETTINGS
    assert not unknown, f"the unit has new settings: apply or ignore {sorted(unknown)} in {__file__}"
    return settings


@functools.cache
def _encoded_limits() -> str:
    settings = unit_settings()
    assert settings["SystemCallArchitectures"] == ["native"], "the filters accept no other architecture"
    refusal = fail_with(getattr(errno, settings["SystemCallErrorNumber"][-1]))
    allowed_calls = [Rule(seccomp.ALLOW, call) for call in _expand_calls(settings["SystemCallFilter"])]
    filters = [
        seccomp.compile_filter(seccomp.ALLOW, _restrictions(settings)),
        seccomp.compile_filter(refusal, allowed_calls),
    ]
    return json.dumps(
        {
            "umask": int(settings["UMask"][-1], 8),
            "open_files": int(settings["LimitNOFILE"][-1]),
            "dropped_capabilities": _other_capabilities(settings["CapabilityBoundingSet"]),
            "no_new_privileges": _is_enabled(settings, "NoNewPrivileges"),
            "filters": [program.hex() for program in filters],
        }
    )


def _is_enabled(settings: Settings, name: str) -> bool:
    return settings.get(name, ["no"])[-1] in ("1", "yes", "true", "on")


def _analyze(*arguments: str) -> list[str]:
    """Return the lines that systemd-analyze prints. It needs no running systemd for these lists."""
    command = ["systemd-analyze", "--no-pager", *arguments]
    environment = {**os.environ, "SYSTEMD_COLORS": "0"}
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=True)
    return done.stdout.splitlines()


def _other_capabilities(names: list[str]) -> list[int]:
    """Return the numbers of all capabilities of this kernel except the named ones."""
    kept = {int(line.split()[1]) for line in _analyze("capability", *names) if line.startswith("cap_")}
    assert len(kept) == len(set(names)), f"systemd-analyze does not list all of {names}"
    last = int(Path("/proc/sys/kernel/cap_last_cap").read_text())
    return [number for number in range(last + 1) if number not in kept]


def _expand_calls(names: list[str]) -> list[str]:
    """Return the system calls that these calls and groups stand for. systemd always adds @default."""
    groups: dict[str, list[str]] = {}
    members: list[str] = []
    for line in _analyze("syscall-filter"):
        if line.startswith("@"):
            members = groups[line.strip()] = []
        elif line.startswith(" ") and not line.lstrip().startswith("#"):
            members.extend(line.split())
    calls, pending = set[str](), ["@default", *names]
    while pending:
        name = pending.pop()
        if name.startswith("@"):
            pending += groups[name]
        else:
            calls.add(name)
    return sorted(calls)


def _restrictions(settings: Settings) -> Iterator[Rule]:
    """Yield the rules of the settings that forbid certain arguments of a system call."""
    denied = fail_with(errno.EPERM)
    yield from _address_family_rules(settings["RestrictAddressFamilies"])
    yield from _namespace_rules(settings["RestrictNamespaces"])
    if _is_enabled(settings, "RestrictRealtime"):
        for policy in (os.SCHED_FIFO, os.SCHED_RR, SCHED_DEADLINE):
            yield Rule(denied, "sched_setscheduler", (seccomp.equals(1, policy),))
    if _is_enabled(settings, "LockPersonality"):
        yield Rule(denied, "personality", (seccomp.differs_from(0, PER_LINUX),))
    if _is_enabled(settings, "RestrictSUIDSGID"):
        yield Rule(fail_with(errno.ENOSYS), "openat2")  # A filter cannot read the mode from its structure.
        for bit in (stat.S_ISUID, stat.S_ISGID):
            for call, position in MODE_ARGUMENTS.items():
                yield Rule(denied, call, (seccomp.has_bits(position, bit),))
            for call, flags in (("open", 1), ("openat", 2)):
                conditions = (seccomp.has_bits(flags, os.O_CREAT), seccomp.has_bits(flags + 1, bit))
                yield Rule(denied, call, conditions)


def _address_family_rules(names: list[str]) -> Iterator[Rule]:
    allowed = {int(getattr(socket, name)) for name in names}
    unsupported = fail_with(errno.EAFNOSUPPORT)
    yield Rule(unsupported, "socket", (seccomp.exceeds(0, max(allowed)),))
    for family in sorted(set(range(max(allowed))) - allowed):
        yield Rule(unsupported, "socket", (seccomp.equals(0, family),))


def _namespace_rules(names: list[str]) -> Iterator[Rule]:
    denied = fail_with(errno.EPERM)
    yield Rule(fail_with(errno.ENOSYS), "clone3")  # A filter cannot read the flags from its structure.
    yield Rule(denied, "setns", (seccomp.equals(1, 0),))  # Type 0 would enter a namespace of any type.
    for name, flag in NAMESPACE_FLAGS.items():
        if name not in names:
            for call, position in (("unshare", 0), ("clone", 0), ("setns", 1)):
                yield Rule(denied, call, (seccomp.has_bits(position, flag),))


def assert_confined(pid: int, proc: Path = Path("/proc")) -> None:
    """Check in /proc that the kernel applies the unit's limits to a process."""
    lines = (proc / str(pid) / "status").read_text().splitlines()
    status = {name: value.strip() for name, _, value in (line.partition(":") for line in lines)}
    settings = unit_settings()
    assert status["Umask"] == settings["UMask"][-1]
    assert (status["NoNewPrivs"], status["Seccomp"]) == ("1", "2")
    numbers = dict(line.upper().split() for line in _analyze("capability") if line.startswith("cap_"))
    capabilities = sum(1 << int(numbers[name]) for name in settings["CapabilityBoundingSet"])
    assert [int(status[name], 16) for name in ("CapBnd", "CapPrm", "CapEff")] == [capabilities] * 3
