"""The stored files of a feature are deleted together with the topologies, and never before them."""

import sys
from pathlib import Path

from tests.support.commands import run
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack
from tests.support.scenarios.audit import DENY_ALL, address_of, apply, counts_of, tcp, tiers
from tests.support.traffic.pings import until_pinged
from tests.support.waiting import until
from vswitchctl.features.nat.health_checks.results import FILE_NAME

stack = fresh_stack

CONNECTION = "in 10.2.0.12 tcp 5432"


def test_an_audit_record_survives_the_removal_of_the_devices(stack: Stack, tmp_path: Path) -> None:
    """The package deletes the devices, but keeps the topologies, if it is removed with Open vSwitch."""
    apply(stack, tmp_path, tiers(db=DENY_ALL))
    with tcp("app", "db", 5432):
        pass
    until(lambda: CONNECTION in counts_of(stack.json("acl", "record", "db")), "the connection is recorded")
    for step in ("stop-daemon", "delete-networks"):
        run(sys.executable, "-m", "vswitchctl.cli.uninstall", step, env=stack.env)
    assert stack.vsctl("list-br") == ""

    stack.cli("up")
    until_pinged("app", address_of("db"), "the network works again")
    assert counts_of(stack.json("acl", "record", "db")).get(CONNECTION) == 1

    assert any((stack.state_dir / "audit").iterdir())
    stack.cli("down", "--purge")
    assert not (stack.state_dir / "audit").exists()
    stack.cli("up")  # The fixture needs a daemon for its final checks.


def test_the_files_can_be_deleted_without_libvirt(tmp_path: Path) -> None:
    (tmp_path / "audit").mkdir()
    (tmp_path / FILE_NAME).touch()
    program = """
import pathlib, sys
sys.modules["libvirt"] = None
from vswitchctl.reconcile.purge import delete_feature_files
delete_feature_files(pathlib.Path(sys.argv[1]))
"""
    run(sys.executable, "-c", program, str(tmp_path))
    assert not any(tmp_path.iterdir())
