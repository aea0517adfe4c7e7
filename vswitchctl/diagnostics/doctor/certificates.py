"""Check the dates, private key, CA and host name of each TLS certificate."""

from collections.abc import Iterator
from datetime import UTC, datetime
from functools import partial

from vswitchctl.model.concerns import concerning
from vswitchctl.model.faults import Fault
from vswitchctl.model.state.host_facts import CertificateFact, HostFacts
from vswitchctl.model.views.health import Health
from vswitchctl.runtime.plurals import counted
lazy from vswitchctl.pki.authority import address_options

SECONDS_PER_DAY = 86400

EXPIRY_WARNING_DAYS = 30
"""Warn this many days before a certificate expires. A monthly check then notices it in time."""

_fault = partial(Fault, area="certificates", check="certificates")


def find_faults(facts: HostFacts) -> Iterator[Fault]:
    """Check every TLS certificate of this host. Yield nothing if the host uses no certificates."""
    has_faults = False
    for certificate in facts.certificates:
        for fault in certificate_faults(certificate, facts.kernel.now):
            has_faults = True
            yield fault
    if facts.certificates and not has_faults:
        days = min(days_left(certificate, facts.kernel.now) for certificate in facts.certificates)
        yield _fault(
            severity=Health.OK,
            reason=(
                f"every certificate is valid for at least {counted(days, 'day')} (certificates checked: "
                f"{len(facts.certificates)})"
            ),
        )


def days_left(certificate: CertificateFact, now: float) -> int:
    """Return the number of whole days until a certificate expires, which is negative after expiry."""
    return int((certificate.expires - now) // SECONDS_PER_DAY)


def _remedy(certificate: CertificateFact) -> str:
    """Say how to replace a certificate. `certificate.home` is the PKI directory for the commands, if any."""
    command = (
        f"VSWITCHCTL_PKI_DIR={certificate.home} vswitchctl pki" if certificate.home else "vswitchctl pki"
    )
    is_unreadable = bool(certificate.unknown)
    if certificate.is_managed and not is_unreadable:
        return (
            "the daemon renews this certificate when it can reach a member. Run 'vswitchctl restart' on this "
            "host, and then 'vswitchctl cluster status' on a member"
        )
    if not certificate.host:  # It is not a host certificate.
        return "get a new certificate from the CA that issued this certificate"
    if certificate.authority:  # This host has the CA's key.
        if is_unreadable:
            return f"run: {command} issue --here"
        return f"to renew the certificate, run: {command} rotate"

    issue = f"issue {certificate.host}{address_options(certificate.host, certificate.names)}"
    if certificate.home:
        return (
            f"run '{command} {issue}' on the host that has the CA's key. The command creates an "
            "archive. Copy the archive to this host, and unpack it into the directory "
            f"{certificate.home}"
        )
    return f"on the host that has the CA's key, run '{command} {issue}', then unpack the archive on this host"


def certificate_faults(certificate: CertificateFact, now: float) -> Iterator[Fault]:
    """Yield each problem with a certificate."""
    remedy = _remedy(certificate)
    if certificate.unknown:
        yield _fault(Health.DOWN, f"{certificate.path} cannot be read: {certificate.unknown}", remedy)
        return
    yield from _date_faults(certificate, now, remedy)
    for mismatch in _describe_mismatches(certificate):
        yield _fault(Health.DOWN, f"{certificate.path} is unusable: {mismatch}", remedy)


def _date_faults(certificate: CertificateFact, now: float, remedy: str) -> Iterator[Fault]:
    if certificate.starts > now:
        start = datetime.fromtimestamp(certificate.starts, UTC)
        clock = datetime.fromtimestamp(now, UTC)
        yield _fault(
            Health.DOWN,
            f"{certificate.path} is not valid before {start:%Y-%m-%d %H:%M} UTC",
            f"if it is not {clock:%Y-%m-%d %H:%M} UTC now, correct this host's clock. Otherwise, {remedy}",
        )
    days = days_left(certificate, now)
    if days < 0:
        yield _fault(Health.DOWN, f"{certificate.path} expired {counted(-days, 'day')} ago", remedy)
    elif days < EXPIRY_WARNING_DAYS:
        fault = _fault(Health.DEGRADED, f"{certificate.path} expires in {counted(days, 'day')}", remedy)
        yield fault._replace(concern=concerning("expiry", certificate.path, extent=-days))


def _describe_mismatches(certificate: CertificateFact) -> Iterator[str]:
    """Yield a message if the certificate does not fit its private key, its CA or this host."""
    # `key` and `ca` hold the results of two checks. None means that the check was not made.
    if certificate.key is False:
        yield "the certificate does not match the private key in the same directory"
    if certificate.ca is False:
        yield "the certificate is not signed by the ca.crt in the same directory, so other hosts reject it"
    if certificate.host and certificate.name != certificate.host:
        yield (
            f"the certificate was issued for host '{certificate.name}', but this host is '{certificate.host}'"
        )
