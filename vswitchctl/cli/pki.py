"""The `pki` commands, which manage the certificate authority (CA) and the TLS certificates of the hosts."""

import sys
import time
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated

import typer

from vswitchctl.cli.common import context
from vswitchctl.cli.common.context import JsonOption
from vswitchctl.cli.common.output import (
    print_json,
    print_lines,
    print_table,
    print_text,
    warning_line,
    write_binary,
)
from vswitchctl.errors import Conflict, UserError
lazy from vswitchctl.cluster.database.known_members import KnownMembers
lazy from vswitchctl.diagnostics.doctor.certificates import certificate_faults, days_left
lazy from vswitchctl.model.state.host_facts import CertificateFact
lazy from vswitchctl.pki import authority
lazy from vswitchctl.pki.directory import Directory
lazy from vswitchctl.pki.private_file import write_private

STDOUT = Path("-")

COLUMNS = ("FILE", "SUBJECT", "VALID UNTIL", "DAYS LEFT", "NAMES")

group = typer.Typer(help="Manage the certificates of the hosts.", no_args_is_help=True)

DaysOption = Annotated[
    int,
    typer.Option("--days", min=1, max=3650, help="The number of days for which the certificate is valid."),
]


def register(app: typer.Typer) -> None:
    app.add_typer(group, name="pki")


@group.command()
def init(ctx: typer.Context, days: DaysOption = 3650, json: JsonOption = False) -> None:
    """Create a certificate authority (CA) on this host.

    Keep a copy of the CA's private key, ca.key, in a safe place.
    """
    pki = Directory(context.settings(ctx).pki_dir)
    expires = authority.init(pki, days)
    if json:
        print_json({"ca": str(pki.ca), "key": str(pki.ca_key), "expires": expires})
        return
    print_lines(
        (f"CA certificate  {pki.ca}, valid until {expires:%Y-%m-%d}", f"CA key          {pki.ca_key}")
    )


@group.command()
def issue(
    ctx: typer.Context,
    host: Annotated[
        str | None,
        typer.Argument(
            metavar="[HOST]",
            help="The name that the host has in topologies. You can omit the name if you give --here.",
        ),
    ] = None,
    addresses: Annotated[
        list[str] | None,
        typer.Option(
            "--address",
            metavar="ADDRESS",
            help="An IP address or DNS name at which clients reach the host. You can repeat this option.",
        ),
    ] = None,
    here: Annotated[
        bool,
        typer.Option(
            "--here",
            help=(
                "Issue the certificate for this host, and install the certificate and its key in this "
                "host's PKI directory."
            ),
        ),
    ] = False,
    output: Annotated[
        Path | None,
        typer.Option(
            "--output",
            "-o",
            metavar="DIR|FILE.tar",
            help=(
                "The directory or tar archive to write, or - to write the archive to standard output. "
                "Default: HOST.tar."
            ),
        ),
    ] = None,
    days: DaysOption = 397,
    json: JsonOption = False,
) -> None:
    """Create a key and a certificate for a host.

    By default, the command writes a tar archive. Copy the archive to that host, and unpack it there with 'tar
    -x -f HOST.tar -C /var/lib/vswitchctl/pki'.

    In a cluster that was set up manually, you must renew the certificates yourself. Each member also has a
    certificate for the database. To issue it, set VSWITCHCTL_PKI_DIR=/var/lib/vswitchctl/pki/database, and
    unpack the archive into that directory of the member.
    """
    settings = context.settings(ctx)
    pki = Directory(settings.pki_dir)
    if here:
        if output is not None or host not in (None, settings.host):
            raise UserError(
                (
                    f"--here installs a certificate for this host, '{settings.host}', so it cannot be "
                    "combined with --output or with the name of another host"
                ),
                "omit --here",
            )
        issued = authority.issue(pki, settings.host, addresses or (), days)
        authority.write_certificate_files(pki.path, issued)
        _print_issued(settings.host, issued, pki.path, json)
        return
    if host is None:
        raise UserError(
            "the command needs the name of the host that the certificate is for",
            "give the name of the host, or add --here to issue a certificate for this host",
        )
    target = output or Path(f"{host}.tar")
    if target == STDOUT and (json or sys.stdout.isatty()):
        raise UserError(
            (
                "cannot write the tar archive to standard output if standard output is a terminal or if "
                "you use --json"
            ),
            "give a file with --output, or pipe the output to tar -x",
        )
    _refuse_overwrite(target)
    issued = authority.issue(pki, host, addresses or (), days)
    _write_credentials(issued, target)
    if target != STDOUT:
        _print_issued(host, issued, target, json)


@group.command()
def rotate(ctx: typer.Context, days: DaysOption = 397, json: JsonOption = False) -> None:
    """Renew this host's certificate.

    The new certificate has a new key, and is valid for the same host names and addresses as the old
    certificate. The daemon loads the new certificate automatically.

    The hosts of a cluster renew their certificates by themselves, so you rarely need this command. It needs
    the CA's key, which only the members have. If you manage the certificates by hand, renew another host's
    certificate with 'vswitchctl pki issue' on the host that has the key.
    """
    settings = context.settings(ctx)
    pki = Directory(settings.pki_dir)
    if not pki.ca_key.exists() and KnownMembers(pki.cluster).record() is not None:
        raise UserError(
            f"host {settings.host} is not a member of its cluster, so it cannot sign its own certificate",
            "its daemon renews the certificate by itself, so you need not do anything. If the key may have "
            f"been stolen, run 'vswitchctl cluster remove {settings.host}' on a member, and invite "
            "the host again",
        )
    issued = authority.rotate(pki, settings.host, days)
    _print_issued(settings.host, issued, settings.pki_dir, json)


@group.command()
def show(ctx: typer.Context, json: JsonOption = False) -> None:
    """Show this host's certificates, with their names and expiry dates."""
    settings = context.settings(ctx)
    now = time.time()
    facts = list(authority.certificate_facts(settings))
    if json:
        print_json([_certificate_json(fact, days_left(fact, now)) for fact in facts])
        return
    if not facts:
        raise UserError(
            f"there is no certificate in the directory {settings.pki_dir}",
            "to create a certificate authority (CA), run: vswitchctl pki init",
        )
    print_table(COLUMNS, (_certificate_row(fact, days_left(fact, now)) for fact in facts))
    for fact in facts:
        for fault in certificate_faults(fact, now):
            warning_line(fault.text)


def _refuse_overwrite(target: Path) -> None:
    """Raise Conflict if writing to `target` would overwrite an existing archive or host key."""
    written_file = target if target.suffix == ".tar" else target / "host.key"
    if target != STDOUT and written_file.exists():
        raise Conflict(
            f"the file {written_file} already exists", "give another file or directory with --output"
        )


def _write_credentials(issued: authority.IssuedCertificate, target: Path) -> None:
    if target == STDOUT:
        write_binary(authority.archive(issued))
    elif target.suffix == ".tar":
        write_private(target, authority.archive(issued))
    else:
        authority.write_certificate_files(target, issued)


def _print_issued(host: str, issued: authority.IssuedCertificate, destination: Path, json: bool) -> None:
    if json:
        print_json(
            {"host": host, "names": list(issued.names), "expires": issued.expires, "where": str(destination)}
        )
    else:
        print_text(
            f"wrote the certificate of host {host} to {destination}, valid until {issued.expires:%Y-%m-%d}"
        )


def _certificate_row(fact: CertificateFact, remaining_days: int) -> tuple[str, ...]:
    if fact.unknown:
        # The file cannot be read, so show the host that it should be issued to in place of its subject.
        return str(fact.path), fact.host, "", "", ""
    return (
        str(fact.path),
        fact.name,
        f"{_expiry_date(fact):%Y-%m-%d}",
        str(remaining_days),
        ", ".join(fact.names),
    )


def _certificate_json(fact: CertificateFact, remaining_days: int) -> dict[str, object]:
    if fact.unknown:  # This field holds the reason why the file cannot be read.
        return {"file": str(fact.path), "error": fact.unknown}
    return {
        "file": str(fact.path),
        "name": fact.name,
        "names": list(fact.names),
        "expires": _expiry_date(fact),
        "days_left": remaining_days,
        "of_key": fact.key,
        "of_ca": fact.ca,
    }


def _expiry_date(fact: CertificateFact) -> datetime:
    return datetime.fromtimestamp(fact.expires, UTC)
