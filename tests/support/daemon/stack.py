"""A whole vswitchctl, as a person would start it: `vswitchctl up`, in directories of its own."""

import contextlib
import json
import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from importlib.metadata import entry_points
from pathlib import Path
from typing import Any

import httpx

from tests.support.api.rest import rest
from tests.support.commands import run
from tests.support.daemon import forked
from tests.support.daemon.service_limits import confining
from tests.support.diagnostics import noted_on_failure
from tests.support.waiting import PATIENCE, until
from vswitchctl.drivers.processes.pidfile import wait_exit
from vswitchctl.runtime.time_scale import scaled

# For `down --purge`, which has the daemon's loop and its apps take networks down.
forked.IMPORTED += ["vswitchctl.daemon.main", *(app.module for app in entry_points(group="vswitchctl.apps"))]


def kill(pid: int) -> None:
    """kill -9, and wait until it is gone: `up` starts nothing beside what is still there."""
    os.kill(pid, signal.SIGKILL)
    assert wait_exit(pid, scaled(10))


OURS = (
    *("vswitchctl.cli.main run", "vswitchctl.drivers.processes.supervisor_process"),
    "vswitchctl-dhcp",
    "vswitchctl-hold-table",
)


def accepting(codes: str) -> list[str]:
    """Return the options that accept the harms with these codes, which are separated by spaces."""
    return [f"--accept={code}" for code in codes.split()]


class Stack:
    """The embedded default. `cli` is the command as typed; `vsctl` and `ofctl` are witnesses."""

    def __init__(self, directory: Path) -> None:
        self.run_dir = directory / "run"
        self.state_dir = directory / "state"
        self.env = {
            **confining(os.environ),
            "VSWITCHCTL_RUN_DIR": str(self.run_dir),
            "VSWITCHCTL_STATE_DIR": str(self.state_dir),
            "VSWITCHCTL_FTP_HELPERS": "on",  # The default depends on the release of Open vSwitch.
        }

    def call(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """`vswitchctl ARGUMENTS`, whatever its exit code."""
        return forked.run(arguments, self.env, Path.cwd(), timeout=scaled(180))

    def cli(self, *arguments: str, code: int = 0) -> str:
        """`vswitchctl ARGUMENTS`, which must exit with `code`."""
        done = self.call(*arguments)
        said = f"vswitchctl {' '.join(arguments)}: exit {done.returncode}\n{done.stdout}{done.stderr}"
        assert done.returncode == code, f"{said}\n{self.log()}"
        return done.stdout

    def json(self, *arguments: str, code: int = 0) -> Any:
        return json.loads(self.cli(*arguments, "--json", code=code))

    def apply(self, file: Path, accept: str = "") -> None:
        self.cli("apply", str(file), "--yes", "--overwrite", *accepting(accept))

    def vsctl(self, *arguments: str, check: bool = True) -> str:
        return run(
            "ovs-vsctl",
            f"--timeout={scaled(20):.0f}",
            f"--db=unix:{self.rundir}/db.sock",
            *arguments,
            check=check,
        ).strip()

    def ofctl(self, *arguments: str) -> str:
        env = {**os.environ, "OVS_RUNDIR": str(self.rundir)}
        return run("ovs-ofctl", "-O", "OpenFlow14", *arguments, env=env)

    @property
    def rundir(self) -> Path:
        return self.run_dir / "ovs"

    def http(self) -> httpx.Client:
        """Its REST API."""
        return rest(self.run_dir / "api.sock")

    def get(self, path: str) -> Any:
        """What the API answers: '/topologies'. To be asked often: a hundredth of what `json` takes."""
        with self.http() as http:
            return http.get(path).raise_for_status().json()

    def in_sync(self, name: str) -> bool:
        """Whether the part of a topology on this host is."""
        views = self.get("/topologies?host=.")
        return any(view["name"] == name and view["status"] == "in-sync" for view in views)

    def daemon_pid(self) -> int:
        return int((self.run_dir / "daemon.pid").read_text())

    def kill_daemon(self) -> None:
        """As a crash does."""
        kill(self.daemon_pid())

    def log(self) -> str:
        file = self.state_dir / "daemon.log"
        return "\n".join(file.read_text().splitlines()[-40:]) if file.exists() else "no daemon log"


def machine() -> dict[str, list[str]]:
    """What a leak would show in: links, namespaces, processes of Open vSwitch and of ours."""
    links = sorted(link["ifname"] for link in json.loads(run("ip", "-j", "link", "show")))
    spaces = Path("/run/netns")
    names = sorted(path.name for path in spaces.iterdir()) if spaces.exists() else []
    processes = []
    for entry in Path("/proc").iterdir():
        if entry.name.isdigit():
            try:
                command = (entry / "cmdline").read_bytes().replace(b"\0", b" ").decode().rstrip()
            except FileNotFoundError, ProcessLookupError:
                continue
            if "ovs" in command.split(" ")[0] or any(one in command for one in OURS):
                processes.append(command)
    return {"links": links, "namespaces": names, "processes": sorted(processes)}


@contextlib.contextmanager
def started() -> Iterator[Stack]:
    """Start vswitchctl in new directories, and purge it at the end, in whatever state it is."""
    before = machine()
    directory = Path(tempfile.mkdtemp(prefix="vs", dir="/tmp"))
    it = Stack(directory)
    try:
        with noted_on_failure():
            it.cli("up")
            yield it
    finally:
        try:
            it.cli("down", "--purge")
        except BaseException:
            clear(it, before)
            raise
        finally:
            shutil.rmtree(directory, ignore_errors=True)


@contextlib.contextmanager
def running() -> Iterator[Stack]:
    """Start vswitchctl. At the end, destroy its topologies, stop it, and check that nothing is left."""
    with as_before(), started() as it:
        yield it
        destroy_all(it)


def clear(stack: Stack, before: dict[str, list[str]]) -> None:
    """End and remove what `down --purge` left, as else all later tests fail, too."""
    for entry in Path("/proc").iterdir():
        with contextlib.suppress(OSError):
            if entry.name.isdigit() and str(stack.run_dir).encode() in (entry / "cmdline").read_bytes():
                kill(int(entry.name))
    left = machine()
    for name in set(left["namespaces"]) - set(before["namespaces"]):
        run("ip", "netns", "delete", name, check=False)
    for name in set(left["links"]) - set(before["links"]):
        run("ip", "link", "delete", name, check=False)


@contextlib.contextmanager
def as_before() -> Iterator[None]:
    before = machine()
    yield
    try:
        until(lambda: machine() == before, "the links, namespaces and processes are as they were")
    except AssertionError:
        assert machine() == before  # This comparison shows the difference.
        raise


def destroy_all(stack: Stack) -> None:
    """Destroy every topology. The API does this in half the time of the command."""
    with stack.http() as http:
        for view in http.get("/topologies").raise_for_status().json():
            reply = http.delete(f"/topologies/{view['name']}", params={"wait": PATIENCE}, timeout=scaled(120))
            assert reply.status_code == 200, f"cannot destroy {view['name']}: {reply.text}\n{stack.log()}"
