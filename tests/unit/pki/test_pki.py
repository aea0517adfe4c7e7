"""Certificates as the command line makes them: who they are good for, and what becomes of files."""

import io
import json
import os
import ssl
import stat
import tarfile
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from tests.support.api.command_line import COMMAND, CommandLine, Result
from vswitchctl.errors import UserError
from vswitchctl.pki import authority
from vswitchctl.pki.authority import Directory
from vswitchctl.pki.private_file import write_private


@pytest.fixture
def cli(tmp_path: Path) -> CommandLine:
    variables = {"VSWITCHCTL_STATE_DIR": str(tmp_path / "state"), "VSWITCHCTL_HOST": "hv1"}
    return CommandLine(tmp_path / "none.sock", tmp_path, variables)


@pytest.fixture
def pki(tmp_path: Path) -> Directory:
    made = Directory(tmp_path / "state" / "pki")
    authority.init(made)
    return made


def done(result: Result) -> str:
    assert result.code == 0, result
    return result.out


def refused(result: Result) -> str:
    assert (result.code, result.out) == (1, ""), result
    return result.err.rstrip("\n")


def handshake(server: Directory, client: Directory, name: str) -> dict[str, Any]:
    """What the server reads in the client's certificate, after both have taken the other's."""
    there = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    here = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    there.verify_mode = ssl.CERT_REQUIRED
    for context, files in ((there, server), (here, client)):
        context.load_cert_chain(files.certificate, files.key)
        context.load_verify_locations(files.ca)
        context.verify_flags |= ssl.VERIFY_X509_STRICT
    up = ssl.MemoryBIO()
    down = ssl.MemoryBIO()
    sides = (
        here.wrap_bio(down, up, server_hostname=name),
        there.wrap_bio(up, down, server_side=True),
    )
    for side in (*sides, *sides):
        try:
            side.do_handshake()
        except ssl.SSLWantReadError:
            continue
    found = sides[1].getpeercert()
    assert found is not None
    return dict(found)


def test_two_hosts_of_one_authority_know_each_other(cli: CommandLine, tmp_path: Path) -> None:
    done(cli.run("pki", "init"))
    done(cli.run("pki", "issue", "--here", "--address", "192.0.2.1"))
    done(cli.run("pki", "issue", "hv2", "-o", "hv2"))
    here = Directory(tmp_path / "state" / "pki")
    there = Directory(tmp_path / "hv2")
    assert sorted(path.name for path in there.path.iterdir()) == ["ca.crt", "host.crt", "host.key"]
    assert (("commonName", "hv1"),) in handshake(there, here, "hv2")["subject"]
    assert (("commonName", "hv2"),) in handshake(here, there, "192.0.2.1")["subject"]


def test_the_archive_is_what_another_host_unpacks(cli: CommandLine, pki: Directory, tmp_path: Path) -> None:
    done(cli.run("pki", "issue", "hv2"))
    assert stat.S_IMODE((tmp_path / "hv2.tar").stat().st_mode) == 0o600
    with tarfile.open(tmp_path / "hv2.tar") as tar:
        members = {member.name: (member.mode, member.uid) for member in tar}
        found = tar.extractfile("ca.crt")
        assert found is not None
        assert found.read() == pki.ca.read_bytes()
    assert members == dict.fromkeys(("ca.crt", "host.key", "host.crt"), (0o600, 0))
    assert "hv2.tar already exists" in refused(cli.run("pki", "issue", "hv2"))


def test_the_archive_goes_through_a_pipe(cli: CommandLine, pki: Directory, tmp_path: Path) -> None:
    import subprocess

    environment = {**os.environ, **cli.variables}
    made = subprocess.run(
        [*COMMAND, "pki", "issue", "hv2", "-o", "-"], env=environment, capture_output=True, check=True
    )
    with tarfile.open(fileobj=io.BytesIO(made.stdout)) as tar:
        assert len(tar.getnames()) == 3


def test_files_are_for_their_owner_alone_whatever_the_umask(tmp_path: Path) -> None:
    before = os.umask(0)
    try:
        made = Directory(tmp_path / "pki")
        authority.init(made)
        authority.write_certificate_files(made.path, authority.issue(made, "hv1"))
    finally:
        os.umask(before)
    modes = {path.name: stat.S_IMODE(path.stat().st_mode) for path in made.path.iterdir()}
    assert modes == dict.fromkeys(("ca.crt", "ca.key", "host.crt", "host.key"), 0o600)
    assert stat.S_IMODE(made.path.stat().st_mode) == 0o700


def test_a_file_that_cannot_be_written_leaves_the_old_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def full(_: int) -> None:
        raise OSError(28, "No space left on device")

    write_private(tmp_path / "host.key", b"old")
    monkeypatch.setattr(os, "fsync", full)
    with pytest.raises(OSError, match="No space"):
        write_private(tmp_path / "host.key", b"new")
    assert [(path.name, path.read_bytes()) for path in tmp_path.iterdir()] == [("host.key", b"old")]


def test_rotating_makes_a_new_key_for_the_same_names(cli: CommandLine, pki: Directory) -> None:
    done(cli.run("pki", "issue", "--here", "--address", "hv1.example", "--days", "3"))
    before = (pki.key.read_bytes(), pki.certificate.read_bytes())
    ca = pki.ca.read_bytes()
    (_, old) = json.loads(done(cli.run("pki", "show", "--json")))
    done(cli.run("pki", "rotate"))
    (_, new) = json.loads(done(cli.run("pki", "show", "--json")))
    assert (old["days_left"], new["days_left"]) == (2, 396)
    assert old["names"] == new["names"] == ["hv1", "hv1.example", "localhost", "127.0.0.1", "::1"]
    assert (new["of_key"], new["of_ca"]) == (True, True)
    assert pki.key.read_bytes() != before[0] and pki.certificate.read_bytes() != before[1]
    assert pki.ca.read_bytes() == ca


def test_show_is_a_table_and_says_what_is_wrong(cli: CommandLine, pki: Directory) -> None:
    done(cli.run("pki", "issue", "--here", "--days", "3"))
    shown = cli.run("pki", "show")
    until = datetime.now(UTC) + timedelta(days=3)
    assert f"hv1            {until:%Y-%m-%d}   2" in shown.out
    assert "expires in 2 days; to renew the certificate, run: vswitchctl pki rotate" in shown.err
    pki.key.write_bytes(authority.issue(pki, "hv1").key)
    assert (
        "host.crt is unusable: the certificate does not match the private key in the same directory"
        in cli.run("pki", "show").err
    )


def test_certificates_of_the_databases_members_are_watched_too(cli: CommandLine, pki: Directory) -> None:
    authority.write_certificate_files(pki.path, authority.issue(pki, "hv1"))
    authority.init(pki.members)
    authority.write_certificate_files(pki.members.path, authority.issue(pki.members, "hv1", ["192.0.2.1"], 3))
    renew = f"VSWITCHCTL_PKI_DIR={pki.members.path} vswitchctl pki"
    assert (
        f"{pki.members.certificate} expires in 2 days; to renew the certificate, run: {renew} rotate"
        in cli.run("pki", "show").err
    )
    pki.members.ca_key.unlink()
    issue = (
        f"{renew} issue hv1 --address 192.0.2.1' on the host that has the CA's key. The command creates an "
        f"archive. Copy the archive to this host, and unpack it into the directory {pki.members.path}"
    )
    assert issue in cli.run("pki", "show").err


def test_what_cannot_be_done_says_what_to_do(cli: CommandLine, tmp_path: Path) -> None:
    assert "vswitchctl pki init" in refused(cli.run("pki", "show"))
    assert "where the CA was created" in refused(cli.run("pki", "issue", "hv2"))
    done(cli.run("pki", "init", "--days", "30"))
    assert "already exists" in refused(cli.run("pki", "init"))
    assert "vswitchctl pki issue --here" in refused(cli.run("pki", "rotate"))
    assert "needs the name of the host that the certificate is for" in refused(cli.run("pki", "issue"))
    assert "for this host, 'hv1'" in refused(cli.run("pki", "issue", "hv2", "--here"))
    assert "before the new certificate would expire; use a smaller value for --days" in refused(
        cli.run("pki", "issue", "hv2")
    )
    assert "'münchen' is not a valid IP address or host name" in refused(
        cli.run("pki", "issue", "münchen", "--days", "3")
    )
    assert not list(tmp_path.glob("*.tar"))


@pytest.mark.parametrize("command", [["rotate"], ["issue", "--here", "--address", "192.0.2.1"]])
def test_a_host_with_a_certificate_from_elsewhere_is_sent_there(
    cli: CommandLine, pki: Directory, command: list[str]
) -> None:
    authority.write_certificate_files(pki.path, authority.issue(pki, "hv1", ["192.0.2.1"]))
    pki.ca_key.unlink()
    said = refused(cli.run("pki", *command))
    way = (
        f"VSWITCHCTL_PKI_DIR={pki.path} vswitchctl pki issue hv1 --address 192.0.2.1'. Then copy the "
        "archive hv1.tar to host hv1, and unpack it"
    )
    assert way in said
    assert "pki init" not in said, "which refuses where ca.crt is"


def test_a_key_of_another_authority_signs_nothing(pki: Directory, tmp_path: Path) -> None:
    other = Directory(tmp_path / "other")
    authority.init(other)
    pki.ca_key.write_bytes(other.ca_key.read_bytes())
    with pytest.raises(UserError, match="does not match the CA certificate"):
        authority.issue(pki, "hv2")


def test_a_managed_host_is_not_told_to_renew_by_hand(cli: CommandLine, pki: Directory) -> None:
    authority.write_certificate_files(pki.path, authority.issue(pki, "hv1", days=3))
    pki.path.with_name("intent.servers").write_text("ssl:192.0.2.1:6641")
    assert "expires in 2 days; the daemon renews this certificate" in cli.run("pki", "show").err
