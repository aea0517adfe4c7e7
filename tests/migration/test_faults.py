"""Whoever dies at whichever step: a migration ends finished or taken back, and leaves nothing behind."""

import os
import shlex
import signal
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.migration.guests import OTHER, GuestLab
from tests.support.migration.lifecycle import COMES, IS_GONE, RUNS, STANDS_STILL, when
from tests.support.waiting import PATIENCE, until
from vswitchctl.lab.machine import Machine

pytestmark = pytest.mark.usefixtures("at_home")

PHASES = {
    "prepare": ("target", COMES),
    "switch": ("source", STANDS_STILL),
    "activate": ("target", RUNS),
    "finish": ("source", IS_GONE),
}
"""Who says that it begins, and what."""

VICTIMS: dict[str, Callable[[GuestLab, str, str], tuple[str, str]]] = {
    "source": lambda _, source, target: ("daemon", source),
    "target": lambda _, source, target: ("daemon", target),
    "database": lambda hosts, source, target: ("db", hosts.leader()),
}


@pytest.mark.parametrize("phase", PHASES)
@pytest.mark.parametrize("victim", VICTIMS)
def test_a_daemon_or_the_database_dies(hosts: GuestLab, phase: str, victim: str) -> None:
    """Each begins where the last one ended, and so is the retry, too."""
    source = hosts.where("db")
    target = OTHER[source]
    what, whose = VICTIMS[victim](hosts, source, target)
    teller, said = PHASES[phase]
    where = hosts.machine({"source": source, "target": target}[teller])
    with when(where, "db", said, lambda: hosts.machine(whose).kill(what)):
        hosts.migrate("db", source, target)
    hosts.ok("heal")
    settled(hosts, target)


def settled(hosts: GuestLab, at: str) -> None:
    """It answers from there, and the other host has nothing of it."""
    assert hosts.where("db") == at
    until(lambda: hosts.pinged("db"), "it answers")
    until(lambda: hosts.left(OTHER[at], "db") == "", "nothing is left")
    until(lambda: hosts.in_sync("hv1") and hosts.in_sync("hv2"), "both are in sync")


def kill_qemu(machine: Machine) -> None:
    """The one that runs `db` on a machine, with no time to lose."""
    home = Path(f"/proc/{machine.pid}/ns/pid").readlink()
    for entry in Path("/proc").glob("[0-9]*"):
        try:
            if b"guest=db," in (entry / "cmdline").read_bytes() and (entry / "ns/pid").readlink() == home:
                os.kill(int(entry.name), signal.SIGKILL)
        except FileNotFoundError:  # it has ended
            continue


@pytest.mark.parametrize(
    "kill", [kill_qemu, lambda machine: machine.kill("libvirt")], ids=["qemu", "libvirtd"]
)
def test_what_should_take_it_over_dies_at_the_switch(
    hosts: GuestLab, kill: Callable[[Machine], None]
) -> None:
    """It goes on where it was, and may try again.

    It is virsh that has the destination resume the guest, so virsh is stopped until after the kill. If
    libvirtd dies between that and its answer, libvirt resumes the guest on both hosts.
    """
    source = hosts.where("db")
    target = OTHER[source]
    command = shlex.join(hosts.migrate_command("db", source, target, "--bandwidth", "1"))
    with hosts.process(source, "sh", "-c", f"{command}; exit") as virsh:
        until(
            lambda: "Data processed" in hosts.output(source, "virsh", "domjobinfo", "db"), "memory is copied"
        )
        hosts.run(source, "pkill", "-STOP", "-f", "^virsh -q migrate ")
        try:
            with when(hosts.machine(source), "db", STANDS_STILL, lambda: kill(hosts.machine(target))):
                hosts.virsh(source, "migrate-setspeed", "db", "100000")
        finally:
            hosts.run(source, "pkill", "-CONT", "-f", "^virsh -q migrate ")
        said, _ = virsh.communicate(timeout=PATIENCE)
    assert virsh.returncode == 1, said
    hosts.ok("heal")
    settled(hosts, source)
    hosts.migrate("db", source, target)
    settled(hosts, target)


def test_its_former_host_forgets_its_connections(hosts: GuestLab) -> None:
    """Once for all that is above: it takes as long as an entry of a ping lives."""
    until(lambda: hosts.connections(OTHER[hosts.where("db")], "db") == "", "they are forgotten")
