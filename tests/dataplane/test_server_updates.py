"""The database servers follow an update of their program, unless that would cost the quorum."""

import os
import shutil
from pathlib import Path

import pytest

from tests.support.database.cluster_hosts import Host, hosts, site
from tests.support.waiting import until
from vswitchctl.cluster.database import server_update
from vswitchctl.diagnostics.doctor.findings import diagnose_without_daemon
from vswitchctl.drivers.processes.database_file import find_program
from vswitchctl.drivers.processes.intent_server import IntentServer


@pytest.fixture
def program(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return a copy of ovsdb-server that the hosts use. It is always the turn of every member."""
    copy = Path(shutil.copy(find_program("ovsdb-server"), tmp_path))
    monkeypatch.setenv("PATH", str(tmp_path), os.pathsep)
    monkeypatch.setattr(server_update, "seconds_until_turn", lambda *_: 0)
    return copy


def update(program: Path, source: Path | None = None) -> None:
    Path(shutil.copy2(source or program, program.with_suffix(".new"))).replace(program)


def runs_old_program(host: Host) -> bool:
    server = IntentServer(host.settings)
    pids = filter(None, (server.daemon.pid, server.gate.pid))
    return any(Path(f"/proc/{pid}/exe").readlink().name.endswith("(deleted)") for pid in pids)


def maintain(host: Host) -> None:
    host.db.maintain(host.db.status())


def warnings(host: Host) -> list[str]:
    return [one.found for one in diagnose_without_daemon(host.settings, "") if one.check == "updates"]


def test_a_member_restarts_only_while_the_others_keep_the_quorum(program: Path) -> None:
    with site(3) as cluster:
        hv1, _, hv3 = cluster.members
        pid = hv1.pid
        maintain(hv1)
        assert (hv1.pid, warnings(hv1)) == (pid, [])

        update(program)
        hv3.embedded.down()
        until(lambda: sum(one.reachable for one in hv1.db.status().members) == 2, "hv1 misses hv3")
        maintain(hv1)
        assert hv1.pid == pid
        assert warnings(hv1) == [
            f"the update of {program} has not taken effect in the server of the intent database"
        ]

        hv3.embedded.up_intent()
        for host in cluster.members:
            until(lambda host=host: maintain(host) or not runs_old_program(host), "the member has restarted")
            assert IntentServer(host.settings).filter.pid
            assert warnings(host) == []


def test_a_server_is_not_replaced_by_a_program_that_does_not_run(program: Path) -> None:
    with hosts(1) as (host,):
        host.embedded.up_intent()
        pid, working = host.pid, program.rename(program.with_suffix(".old"))
        update(program, Path("/bin/false"))
        maintain(host)
        assert host.pid == pid and warnings(host)

        update(program, working)
        maintain(host)
        assert host.pid != pid and not warnings(host)


def test_an_update_is_noticed_for_a_server_that_the_previous_release_started(program: Path) -> None:
    with hosts(1) as (host,):
        host.embedded.up_intent()
        (host.settings.run_dir / "intent.program").unlink()
        pid = host.pid
        maintain(host)
        assert host.pid == pid

        update(program)
        assert runs_old_program(host)
        maintain(host)
        assert not runs_old_program(host)


def test_doctor_reports_an_update_of_the_private_open_vswitch(program: Path) -> None:
    with hosts(1) as (host,):
        host.embedded.up_ovs()
        update(program)
        assert warnings(host) == [f"the update of {program} has not taken effect in the private Open vSwitch"]
        host.embedded.down()
        host.embedded.up_ovs()
        assert warnings(host) == []
