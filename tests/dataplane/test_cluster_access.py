"""Who may reach a database of several hosts, and write what: by TLS, with certificates good and bad."""

import contextlib
import json
import socket
import ssl
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.commands import run
from tests.support.database import cluster_hosts
from tests.support.database.authorities import Authority
from tests.support.database.clients import SECONDS, Client, lans
from tests.support.database.cluster_hosts import Host, Site, hosts
from tests.support.samples.migration_records import record
from tests.support.waiting import until
from vswitchctl.diagnostics.doctor.collect import database_facts
from vswitchctl.drivers.ovsidl import CERTIFICATE_REMEDY, Identity
from vswitchctl.errors import Forbidden, Unreachable
from vswitchctl.intent.reports.reporter import Reporter
from vswitchctl.model.views.migrations import Departure, Outcome
from vswitchctl.model.views.tokens import Role, StoredToken
from vswitchctl.pki.private_file import write_private
from vswitchctl.settings import Settings


@pytest.fixture(scope="module")
def site() -> Iterator[Site]:
    with cluster_hosts.site(2) as made:
        yield made


@contextlib.contextmanager
def client(remote: str, pki: Path | None, host: str = "hv9", timeout: float = 5) -> Iterator[Client]:
    with contextlib.closing(Client(remote, host=host, pki_dir=pki, timeout=timeout)) as opened:
        yield opened


def test_a_host_reads_everything_and_writes_its_own_status(site: Site, tmp_path: Path) -> None:
    pki = site.hosts.issue(tmp_path, "hv9")
    first, second = site.members
    with client(first.remote, None, "hv1") as operator, client(site.gates, pki) as host:
        written = operator.write(lans("l"), {})
        assert host.wait_for("l") == written
        host.report("l", 1, "applying", "")
        host.report("l", 1, "in-sync", "")
        operator.report("l", 1, "failed", "")
        assert host.applied() == {"l": (1, "in-sync", "")}
        for outcome in (Outcome.UNDER_WAY, Outcome.FINISHED):
            host.keep_migrations([record("a", outcome)], [Departure(1, "b", 2, 900, 45)])
        assert operator.wait_migration("hv9", lambda one: one.outcome is Outcome.FINISHED, SECONDS)
        for refused in (
            lambda: host.write(lans("mine"), {}),
            lambda: host.write(lans("l", "net"), {}),
            lambda: host.delete("l"),
            lambda: host.add_token(StoredToken("x", "x", Role.ADMIN, digest="", created=0)),
        ):
            with pytest.raises(Forbidden, match="is not a member of the database cluster") as caught:
                refused()
            for member in (first, second):
                assert member.ip in caught.value.remedy
        assert operator.read() == {"l": written}
        operator.delete("l")


def test_a_report_that_is_lost_is_written_again(site: Site, tmp_path: Path) -> None:
    first, _ = site.members
    with (
        client(first.remote, None, "hv1") as operator,
        client(site.gates, site.hosts.issue(tmp_path, "hv9")) as host,
        contextlib.closing(Reporter(host)) as reporter,
    ):
        operator.write(lans("l"), {})
        host.wait_for("l")
        for status in ("applying", "in-sync"):
            reporter.report("l", 1, status, "")
        where = [["host", "==", "hv9"]]
        for _ in range(3):
            until(lambda: '"in-sync"' in select(first, where), "the report is stored")
            transact(first, {"op": "delete", "table": "Applied", "where": where})
        until(lambda: '"in-sync"' in select(first, where), "the report is stored again")
        operator.delete("l")
        assert "in-sync" not in select(first, where)


def select(host: Host, where: list[list[str]]) -> str:
    return transact(host, {"op": "select", "table": "Applied", "where": where})


def transact(host: Host, operation: dict[str, Any]) -> str:
    return run("ovsdb-client", "transact", host.remote, json.dumps(["vswitchctl", operation]))


def test_a_report_by_another_hosts_certificate_is_refused(site: Site, tmp_path: Path) -> None:
    first, _ = site.members
    with (
        client(first.remote, None) as operator,
        client(site.gates, site.hosts.issue(tmp_path, "hv8")) as host,
    ):
        operator.write(lans("l"), {})
        host.wait_for("l")
        with pytest.raises(Forbidden, match="not issued for the host name 'hv9'"):
            host.report("l", 1, "in-sync", "")


def test_a_stolen_certificate_writes_nothing_of_others(site: Site, tmp_path: Path) -> None:
    pki = site.hosts.issue(tmp_path, "thief")
    first, _ = site.members
    with client(first.remote, None, "hv1") as operator:
        operator.write(lans("l"), {})
        operator.report("l", 1, "in-sync", "")
    before = rows(first)
    forged = {"host": "hv1", "topology": "m", "generation": 1, "status": "in-sync"}
    attempts: list[tuple[str, dict[str, Any]]] = [
        ("vswitchctl", {"op": "insert", "table": "Applied", "row": forged}),
        ("vswitchctl", {"op": "update", "table": "Applied", "where": [], "row": {"status": "failed"}}),
        ("vswitchctl", {"op": "delete", "table": "Applied", "where": []}),
        ("vswitchctl", {"op": "delete", "table": "Host", "where": []}),
        ("vswitchctl", {"op": "update", "table": "Topology", "where": [], "row": {"description": "x"}}),
        ("vswitchctl", {"op": "insert", "table": "Token", "row": {"id": "x", "name": "x", "role": "admin"}}),
        ("vswitchctl", {"op": "delete", "table": "RBAC_Role", "where": []}),
        (
            "vswitchctl",
            {"op": "update", "table": "RBAC_Permission", "where": [], "row": {"authorization": ""}},
        ),
        ("vswitchctl", {"op": "mutate", "table": "Applied", "where": [], "mutations": []}),
        ("vswitchctl", {"op": "insert", "table": "Move", "row": {"topology": "l", "number": 1}}),
        ("vswitchctl", {"op": "delete", "table": "Applied", "where": [["host", "!=", "thief"]]}),
        ("_Server", {"op": "delete", "table": "Database", "where": []}),
    ]
    for database, operation in attempts:
        (answer, *_) = json.loads(
            ovsdb_client("transact", first.gate, json.dumps([database, operation]), pki=pki)
        )
        assert answer["error"] == "permission error", (operation, answer)
    schema = json.loads(ovsdb_client("get-schema", first.gate, "vswitchctl", pki=pki))
    file, version = tmp_path / "schema", schema["version"]
    file.write_text(json.dumps({**schema, "version": "99.0.0"}))
    ovsdb_client("convert", first.gate, str(file), pki=pki, works=False)
    assert first.db.status().schema_version == version
    assert rows(first) == before
    # Members know each other by another authority: theirs is no door either.
    ovsdb_client("list-dbs", first.place, pki=pki, works=False)


def rows(host: Host) -> str:
    return run("ovsdb-client", "--format=csv", "dump", host.remote, "vswitchctl")


def ovsdb_client(command: str, remote: str, *arguments: str, pki: Path, works: bool = True) -> str:
    """The independent witness, with the files of a host."""
    options = {"private-key": "host.key", "certificate": "host.crt", "ca-cert": "ca.crt"}
    identity = [f"--{option}={pki / file}" for option, file in options.items()]
    said = run("ovsdb-client", "--timeout=10", *identity, command, remote, *arguments, check=works)
    assert works or not said
    return said


def test_bad_certificates_are_refused_and_it_is_said_why(site: Site, tmp_path: Path) -> None:
    first, _ = site.members
    stranger = Authority("somebody")
    mixed = stranger.issue(tmp_path / "mixed", "hv9")
    (mixed / "ca.crt").write_bytes((first.settings.pki_dir / "ca.crt").read_bytes())
    open_key = site.hosts.issue(tmp_path / "open", "hv9")
    (open_key / "host.key").chmod(0o644)
    refusals = {
        site.hosts.issue(tmp_path / "expired", "hv9", days=-1): "host.crt expired on",
        mixed: "host.crt is not signed by the CA in ca.crt",
        stranger.issue(tmp_path / "stranger", "hv9"): "presented an invalid certificate",
        tmp_path / "missing": "ca.crt is missing",
        open_key: "other users can access",
    }
    for pki, why in refusals.items():
        with client(first.gate, pki, timeout=2) as host, pytest.raises(Unreachable, match=why) as caught:
            host.read()
        assert caught.value.remedy == CERTIFICATE_REMEDY, "there is nothing to start"
        asking = Settings(
            run_dir=tmp_path / "r",
            state_dir=tmp_path / "s",
            host="hv9",
            pki_dir=pki,
            intent_remote=first.gate,
        )
        facts = database_facts(asking)
        assert why in facts.unknown and facts.remedy == CERTIFICATE_REMEDY


def test_a_host_cannot_play_the_database_for_others(site: Site, tmp_path: Path) -> None:
    """Its certificate is good, and not for that address."""
    with hosts(1, protocol="ssl") as (thief,):
        site.hosts.issue(thief.settings.pki_dir, "thief", "192.0.2.66")
        Authority().issue(thief.settings.pki_dir / "database", "thief")
        thief.db.init(thief.address)
        pki = site.hosts.issue(tmp_path, "hv9")
        with (
            client(thief.gate, pki, timeout=2) as host,
            pytest.raises(Unreachable, match="IP address mismatch"),
        ):
            host.read()


def test_renewed_certificates_are_taken_up_without_a_restart(site: Site, tmp_path: Path) -> None:
    first, second = site.members
    pki = site.hosts.issue(tmp_path, "hv9", days=-1)
    processes = [first.pid, second.pid]
    with client(site.gates, pki) as host:
        with pytest.raises(Unreachable, match=r"host\.crt expired on"):
            host.read()
        site.hosts.issue(pki, "hv9")
        host.read()
        for member in site.members:
            site.certify(member)
            until_shown(member, pki)
        with client(site.gates, pki) as another:
            assert another.read() == host.read()
    assert [first.pid, second.pid] == processes


def test_certificates_are_taken_up_whenever_the_server_looks_at_the_files(site: Site, tmp_path: Path) -> None:
    """It looks whenever somebody comes: here after each file."""
    member, pki = site.members[0], site.hosts.issue(tmp_path, "hv9")
    renewed = site.hosts.issued(member.settings.host, member.ip)
    for name, content in renewed.files().items():
        write_private(member.settings.pki_dir / name, content)
        for _ in range(2):
            with contextlib.suppress(ssl.SSLError):  # a certificate that is not yet of its key
                shown(member, pki)
    until_shown(member, pki)


def until_shown(member: Host, pki: Path) -> None:
    """Until the gate shows the certificate that is in its file now."""
    there = ssl.PEM_cert_to_DER_cert((member.settings.pki_dir / "host.crt").read_text())
    until(lambda: shown(member, pki) == there, "the gate shows the new certificate")


def shown(member: Host, pki: Path) -> bytes | None:
    """The certificate that the gate shows, in DER."""
    with (
        socket.create_connection((member.ip, 6641)) as plain,
        Identity(pki).context().wrap_socket(plain, server_hostname=member.ip) as secured,
    ):
        return secured.getpeercert(binary_form=True)
