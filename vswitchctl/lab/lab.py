"""Start and delete a lab, inject faults into its hosts, links and daemons, and repair the faults.

The whole state of a lab is stored in one directory.
"""

import json
import os
import shutil
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final

from vswitchctl.drivers.processes.directory_lock import lock_directory
from vswitchctl.errors import Conflict, NotFound, UserError
from vswitchctl.lab import database, libvirt, libvirt_certificates
from vswitchctl.lab.machine import Machine
from vswitchctl.lab.plan import LabHost, LabPlan, read_plan
from vswitchctl.lab.views import FaultKind, LabFault, LabHostView, LabView
from vswitchctl.pki.private_file import write_private
from vswitchctl.settings import PREFIX, answers, make_private
lazy from vswitchctl.lab.switches import Switches
lazy from vswitchctl.lab.wiring import Underlay

LABS: Final = Path("/run/vswitchctl-lab")
"""This directory has a subdirectory for each lab.

A lab's subdirectory holds the lab's description (plan.json) and the files of its containers. The lab hosts
are under 'hosts', and the emulated physical network is under 'underlay'.
"""

UNDERLAY: Final = "underlay"
"""The container with this name emulates the cables and physical switches between the lab hosts."""

API_SOCKET: Final = "/run/vswitchctl/api.sock"
"""Inside each lab host, the daemon serves its API on this socket."""

CLUSTER: Final = ("vswitchctl", "cluster")

MAX_CONCURRENT_JOINS: Final = 6
"""The hosts of a lab share the CPUs, and too many starting hosts would keep the members from replying."""

Report = Callable[[str, str], None]
"""A progress callback that receives a host's name and a description of the host's next step.

The callback may be called from several threads.
"""


def labs() -> tuple[Lab, ...]:
    """Return all labs, including labs that were not started completely."""
    return tuple(Lab(path.name) for path in sorted(LABS.glob("*")) if path.is_dir())


class Lab:
    def __init__(self, name: str) -> None:
        self.name = name
        self.directory = LABS / name

    @property
    def plan(self) -> LabPlan:
        """Read the description of the lab's hosts and networks from disk.

        Raises NotFound if the lab does not exist.
        """
        try:
            return read_plan((self.directory / "plan.json").read_text())
        except FileNotFoundError:
            raise self._not_found_error() from None

    @property
    def file(self) -> str:
        """Return the path of the topology file from which the lab was created.

        Return '' if the lab's startup was interrupted before the path was saved.
        """
        try:
            return self.plan.file
        except NotFound:
            return ""

    def _not_found_error(self) -> NotFound:
        return NotFound(f"lab '{self.name}' does not exist", "to list the labs, run: vswitchctl lab status")

    def machine(self, host: LabHost) -> Machine:
        return Machine(self.directory / "hosts" / host.name)

    @property
    def _underlay_machine(self) -> Machine:
        return Machine(self.directory / UNDERLAY)

    def _underlay(self, plan: LabPlan) -> Underlay:
        return Underlay(plan, self._underlay_machine)

    def _switches(self, plan: LabPlan) -> Switches:
        return Switches(plan, self._underlay_machine)

    def environment(self, plan: LabPlan, host: LabHost) -> dict[str, str]:
        """Return the environment variables for a command on a lab host.

        The command inherits the current environment, except for the real host's VSWITCHCTL_* variables.
        VSWITCHCTL_TIME_SCALE is inherited too, because a lab host is as slow as the real host.
        """
        inherited = {
            name: value
            for name, value in os.environ.items()
            if not name.startswith(PREFIX) or name == f"{PREFIX}TIME_SCALE"
        }
        path = os.pathsep.join((str(Path(sys.executable).parent), inherited.get("PATH", os.defpath)))
        return {**inherited, "PATH": path, **database.environment(plan, host)}

    def inside(self, name: str) -> tuple[Machine, dict[str, str]]:
        """Return the container called `name` and the environment for commands that run in it.

        `name` is the name of a lab host, or 'underlay'. Raises NotFound.
        """
        plan = self.plan
        if name == UNDERLAY and name not in (host.name for host in plan.hosts):
            return self._underlay_machine, self.environment(plan, plan.hosts[0])
        host = plan.host(name)
        return self.machine(host), self.environment(plan, host)

    def up(self, planned: Callable[[LabPlan | None], LabPlan], report: Report) -> LabPlan:
        """Start the lab. If the lab already exists, start only the hosts and programs that are missing.

        The callback `planned` returns the desired description of the lab, and may raise UserError. The
        callback receives the current description, or None for a new lab.
        """
        make_private(LABS)
        with lock_directory(self.directory):
            running = self.plan if (self.directory / "plan.json").exists() else None
            plan = planned(running)
            if plan != running:
                write_private(self.directory / "plan.json", plan.to_json().encode())
            self._start_missing_parts(plan, report)
        return plan

    def fail(self, fault: LabFault) -> None:
        """Inject a fault into the lab.

        Raises NotFound if the fault targets a program that is already stopped. Also raises UserError.
        """
        plan = self.plan
        hosts = [plan.host(name) for name in fault.hosts]
        machine = self.machine(hosts[0])
        if fault.kind in ("link", "mgmt"):
            self._underlay(plan).fail(fault)
        elif fault.kind == "uplink":
            self._switches(plan).fail(hosts[0])
        elif fault.kind == "host":
            machine.cut_power()
        else:
            machine.kill(fault.kind)

    def shut_down(self, name: str) -> None:
        """Switch a host off in an orderly way. Raises NotFound if the host or its daemon does not run."""
        self.machine(self.plan.host(name)).shut_down()

    def heal_host(self, name: str, report: Report) -> None:
        """Start one host and its programs, and plug in its cables. Raises NotFound for an unknown host."""
        with lock_directory(self.directory):
            plan = self.plan
            host = plan.host(name)
            if plan.libvirt:
                libvirt_certificates.create_authority(self.directory)
            self._power_on(plan, host, report)
            self._start_libvirt(plan, host, report)
            self._start_daemon(plan, host, report)

    def heal(self, report: Report) -> None:
        """Repair all faults: restart stopped hosts and programs, and restore the broken links."""
        with lock_directory(self.directory):
            self._start_missing_parts(self.plan, report)

    def _start_missing_parts(self, plan: LabPlan, report: Report) -> None:
        """Start the lab's networks, hosts and daemons, unless they are already running.

        The hosts start in parallel, but the first host creates the database cluster before the other hosts
        join.
        """
        self._start(self._underlay_machine, hosts_entries="")
        underlay = self._underlay(plan)
        underlay.lay()  # Create the bridges.
        underlay.mend()  # Repair the links that faults have broken.
        self._switches(plan).lay()
        if plan.libvirt:
            libvirt_certificates.create_authority(self.directory)
        _run_for_each_host(plan.hosts, lambda host: self._power_on(plan, host, report))
        new_hosts = [
            host
            for host in plan.hosts
            if len(plan.hosts) > 1 and not database.has_certificate(self.machine(host))
        ]
        _run_for_each_host(plan.hosts, lambda host: self._start_libvirt(plan, host, report))
        old_hosts = [host for host in plan.hosts if host not in new_hosts]
        _run_for_each_host(old_hosts, lambda host: self._start_daemon(plan, host, report))
        if new_hosts:
            self._form_cluster(plan, new_hosts, report)

    def _power_on(self, plan: LabPlan, host: LabHost, report: Report) -> None:
        machine = self.machine(host)
        hosts_lines = [f"{peer.management} {peer.name}\n" for peer in plan.hosts]
        if machine.pid is None:
            report(host.name, "power")
            extra_files = {}
            if plan.libvirt:
                extra_files = libvirt.files(host.name, host.management)
                extra_files |= libvirt_certificates.files(self.directory, host.name, host.management)
            self._start(machine, "".join(hosts_lines), extra_files, number=plan.hosts.index(host) + 1)
        else:
            _add_lines(machine.path("/etc/hosts"), hosts_lines)
        self._underlay(plan).connect(host, machine)
        self._switches(plan).connect(host, machine)

    def _form_cluster(self, plan: LabPlan, new_hosts: Sequence[LabHost], report: Report) -> None:
        """Create the cluster if it does not exist, join the new hosts, and wait for the members."""
        members = (host for host in plan.hosts if database.is_member(self.machine(host)))
        member = next(members, plan.hosts[0])
        if not database.is_managed(self.machine(member)):
            report(member.name, "vswitchctl cluster init")
            self._run(plan, member, (*CLUSTER, "init"), _discard)

        def join(host: LabHost) -> None:
            report(host.name, "vswitchctl cluster join")
            options = ("--eligible",) if host.name in plan.members else ()
            invitation = self._run(
                plan, member, (*CLUSTER, "invite", host.name, "--json", *options), _discard
            )
            self._run(plan, host, (*CLUSTER, "join", json.loads(invitation)["token"]), report)

        _run_for_each_host([host for host in new_hosts if host != member], join, MAX_CONCURRENT_JOINS)
        self._run(plan, member, (*CLUSTER, "status", "--wait"), _discard)

    def _start_libvirt(self, plan: LabPlan, host: LabHost, report: Report) -> None:
        if plan.libvirt and "libvirt" not in self.machine(host).processes():
            report(host.name, "libvirtd")
            self._run(plan, host, (*libvirt.START, libvirt.LISTEN), report)

    def _start_daemon(self, plan: LabPlan, host: LabHost, report: Report) -> None:
        machine = self.machine(host)
        if "daemon" in machine.processes() and not answers(machine.path(API_SOCKET)):
            # An interrupted `vswitchctl up` can leave a daemon that never reports that it is ready.
            # Kill the unresponsive daemon, so that a new daemon is started below.
            machine.kill("daemon")
        if any(self._find_host_faults(plan, self._host_view(host))):
            self._run(plan, host, ("vswitchctl", "up"), report)

    def _run(self, plan: LabPlan, host: LabHost, command: Sequence[str], report: Report) -> str:
        """Run a command on a lab host, and report and return its output. Raises UserError on failure."""
        output = [""]  # The error message needs a last line even if the command prints nothing.

        def note(line: str) -> None:
            output.append(line)
            report(host.name, line)

        exit_code = self.machine(host).run(command, self.environment(plan, host), note)
        if exit_code:
            raise UserError(
                f"the command '{' '.join(command[:3])}' failed on host '{host.name}': {output[-1]}",
                f"to delete the whole lab, run: vswitchctl lab down {self.name}",
            )
        return "\n".join(output)

    def _start(
        self,
        machine: Machine,
        hosts_entries: str,
        extra_files: Mapping[str, str] | None = None,
        number: int = 0,
    ) -> None:
        machine.directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        localhost = f"127.0.0.1 localhost {machine.name}\n::1 localhost\n"
        base_files = {"etc/hosts": localhost + hosts_entries, "etc/hostname": f"{machine.name}\n"}
        machine.start({**base_files, **(extra_files or {})}, number)

    def view(self) -> LabView:
        """Return the current status of the lab, including its hosts and active faults."""
        try:
            plan = self.plan
        except NotFound:
            return LabView(
                name=self.name,
                unknown="the lab's startup was interrupted; run 'vswitchctl lab up' or 'vswitchctl lab down'",
            )
        try:
            return self._view(plan)
        except Conflict as error:
            return LabView(name=self.name, file=plan.file, unknown=error.message)

    def _view(self, plan: LabPlan) -> LabView:
        hosts = tuple(self._host_view(host) for host in plan.hosts)
        link_faults: tuple[LabFault, ...] = ()
        if self._underlay_machine.pid is not None:
            link_faults = (*self._underlay(plan).faults(), *self._switches(plan).faults())
        faults = list(link_faults)
        for host in hosts:
            faults += self._find_host_faults(plan, host)
        return LabView(name=self.name, file=plan.file, hosts=hosts, faults=tuple(faults))

    def _find_host_faults(self, plan: LabPlan, host: LabHostView) -> Iterator[LabFault]:
        """Yield the faults of a lab host: either the host is powered off, or programs have stopped."""
        if host.pid is None:
            yield LabFault(kind="host", hosts=(host.name,))
            return
        pids: dict[FaultKind, int | None] = {"daemon": host.daemon, "ovs": host.ovs}
        if len(plan.hosts) == 1 or database.is_member(self.machine(plan.host(host.name))):
            pids["db"] = host.db
        if plan.libvirt:
            pids["libvirt"] = host.libvirt
        yield from (LabFault(kind=kind, hosts=(host.name,)) for kind, pid in pids.items() if pid is None)

    def _host_view(self, host: LabHost) -> LabHostView:
        machine = self.machine(host)
        return LabHostView(
            name=host.name,
            address=host.ip or "",
            management=host.management,
            pid=machine.pid,
            **machine.processes(),
        )

    def down(self) -> None:
        """Stop all lab hosts and delete the lab's directory, even if the lab is broken.

        Raises NotFound if the lab does not exist.
        """
        if not self.directory.is_dir():
            raise self._not_found_error()
        with lock_directory(self.directory):
            hosts = self.directory / "hosts"
            machines = [Machine(path) for path in (hosts.iterdir() if hosts.is_dir() else ())]
            with ExitStack() as removals:  # A host that hangs must not keep the others running.
                for machine in (self._underlay_machine, *machines):
                    removals.callback(machine.remove)
            shutil.rmtree(self.directory)
        with suppress(OSError):
            LABS.rmdir()


def _discard(host: str, line: str) -> None:
    """Ignore the output of a command."""


def _run_for_each_host(hosts: Sequence[LabHost], work: Callable[[LabHost], None], limit: int = 0) -> None:
    """Call `work` for all hosts in parallel, and wait for every call to finish.

    At most `limit` calls run at once, and 0 means no limit.

    If any calls fail, the exception of the first failed host in `hosts` is raised.
    """
    thread_count = limit or max(len(hosts), 1)  # The executor needs at least one thread.
    with ThreadPoolExecutor(thread_count) as threads:
        futures = [threads.submit(work, host) for host in hosts]
    for future in futures:
        future.result()


def _add_lines(file: Path, lines: Sequence[str]) -> None:
    """Append the lines that `file` lacks, such as /etc/hosts entries for newly added lab hosts."""
    content = file.read_text()
    missing = [line for line in lines if line not in content]
    if missing:
        file.write_text(content + "".join(missing))
