"""Check TLS certificates: expiry, key, authority, and host."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from vswitchctl.model.state.host_facts import CertificateFact, HostFacts
from vswitchctl.model.views.doctor import FindingView
from vswitchctl.plurals import counted

DAY = 86400

EXPIRY_WARNING_DAYS = 30
"""Days: a monthly check finds it in time."""

_finding = partial(FindingView, area="certificates", check="certificates")


def findings(facts: HostFacts) -> Iterator[FindingView]:
    """Nothing where this host has none and needs none."""
    wrong = False
    for certificate in facts.certificates:
        for level, fault, remedy in faults(certificate, facts.kernel.now):
            wrong = True
            yield _finding(level=level, found=f"{certificate.path} {fault}", remedy=remedy)
    if facts.certificates and not wrong:
        days = min(days_left(certificate, facts.kernel.now) for certificate in facts.certificates)
        yield _finding(
            level="ok",
            found=(
                f"every certificate is valid for at least {counted(days, 'day')} (certificates checked: "
                f"{len(facts.certificates)})"
            ),
        )


def _unusable(reason: str) -> str:
    """Return the text that follows the path of a certificate that cannot be used."""
    return f"is unusable: {reason}"


def days_left(certificate: CertificateFact, now: float) -> int:
    """Whole days; below zero where it has expired."""
    return int((certificate.expires - now) // DAY)


def faults(certificate: CertificateFact, now: float) -> Iterator[tuple[str, str, str]]:
    """Level, what is wrong with it, and what to do."""
    command = (
        f"VSWITCHCTL_PKI_DIR={certificate.home} vswitchctl pki" if certificate.home else "vswitchctl pki"
    )
    if not certificate.host:
        renew = "get a new certificate from the CA that issued this certificate"
    elif certificate.authority:
        renew = (
            f"run: {command} issue --here"
            if certificate.unknown
            else f"to replace the CA, run: {command} rotate"
        )
    else:
        from vswitchctl.pki.authority import address_options  # cryptography is slow to import

        issue = f"issue {certificate.host}{address_options(certificate.host, certificate.names)}"
        renew = (
            (
                f"run '{command} {issue}' on the host that has the CA's key. The command creates an "
                "archive. Copy the archive to this host, and unpack it into the directory "
                f"{certificate.home}"
            )
            if certificate.home
            else (
                f"on the host that has the CA's key, run '{command} {issue}', then unpack the archive on "
                "this host"
            )
        )
    if certificate.unknown:
        yield "error", f"cannot be read: {certificate.unknown}", renew
        return
    days = days_left(certificate, now)
    if days < 0:
        yield "error", f"expired {counted(-days, 'day')} ago", renew
    elif days < EXPIRY_WARNING_DAYS:
        yield "warning", f"expires in {counted(days, 'day')}", renew
    if certificate.key is False:
        yield (
            "error",
            _unusable("the certificate does not match the private key in the same directory"),
            renew,
        )
    if certificate.ca is False:
        yield (
            "error",
            _unusable(
                "the certificate is not signed by the ca.crt in the same directory, so other hosts reject it"
            ),
            renew,
        )
    if certificate.host and certificate.name != certificate.host:
        yield (
            "error",
            _unusable(
                f"the certificate was issued for host '{certificate.name}', but this host is "
                f"'{certificate.host}'"
            ),
            renew,
        )
