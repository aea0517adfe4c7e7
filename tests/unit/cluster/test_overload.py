"""A slow host or database delays a change without failing it, and status queries add little load."""

import threading
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from tests.support.database.clients import SECONDS, Open, connect, document_write, lans
from tests.support.database.intent_server import unclustered_server
from vswitchctl.cluster.daemons.api_errors import error_from_problem
from vswitchctl.cluster.daemons.peers import Peers
from vswitchctl.diagnostics.inventory.declared import DeclaredService
from vswitchctl.errors import RetryableError
from vswitchctl.intent.full_replica import FullReplica
from vswitchctl.model.views.common import Problem
from vswitchctl.pki.directory import Directory
from vswitchctl.reconcile.snapshot import Snapshot

__all__ = ["connect"]


server = unclustered_server


def test_a_request_that_a_busy_daemon_reads_too_late_can_be_repeated() -> None:
    problem = Problem(type="about:blank", title="Request Timeout", status=408, detail="too late")
    assert isinstance(error_from_problem(problem), RetryableError)


def test_a_stored_write_succeeds_if_the_own_replica_is_late(connect: Open) -> None:
    stalled = threading.Event()
    resume = threading.Event()

    def stall() -> None:
        stalled.set()
        resume.wait(SECONDS)

    connect().write(lans("t", "a"), {})
    own = connect(only_own=True, timeout=0.01, on_change=stall)
    assert stalled.wait(SECONDS)
    with closing(FullReplica(own, connect)) as site:
        site.read()
        threading.Timer(0.5, resume.set).start()
        assert (
            site.commit(document_write(lans("t", "a", "b"), {})).generation == own.read()["t"].generation == 2
        )


def test_the_status_of_one_host_needs_no_full_replica(connect: Open, tmp_path: Path) -> None:
    connect().write(lans("t", "a"), {})
    own = connect(only_own=True)
    own.wait_for("t")
    own.register()
    loop: Any = SimpleNamespace(host="hv1", snapshot=Snapshot)
    with closing(FullReplica(own, connect)) as site:
        service = DeclaredService(site, loop, here=own)
        peers = Peers("hv1", site.hosts, Directory(tmp_path), own.hosts)
        results = service.parts(), service.links(), service.host_labels(everywhere=False), peers.registered()
        assert not site.open
        complete = DeclaredService(site, loop)
        assert results == (complete.parts(), complete.links(), complete.host_labels(), peers.known())
