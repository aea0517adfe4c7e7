"""Renew the certificate that a single host has issued to itself.

The key and the CA stay the same. Clients therefore keep trusting the host, and a crash cannot leave a
certificate without its key, because only one file is replaced.
"""

from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final

import vswitchctl
from vswitchctl.pki import authority, pem
from vswitchctl.pki.directory import Directory
from vswitchctl.pki.private_file import write_private

DAY: Final = timedelta(days=1)


def renew_if_due(pki: Directory) -> datetime | None:
    """Renew the host's certificate if necessary, and return its new expiry. Raises UserError and OSError."""
    with authority.replacing_certificate(pki):
        return _renew_if_due(pki)


def _renew_if_due(pki: Directory) -> datetime | None:
    if not _is_issued_here(pki):
        return None
    old = pem.load(pki.certificate.read_text())
    ca = pki.ca.read_text()
    now = datetime.now(UTC)
    lifetime = old.not_valid_after_utc - old.not_valid_before_utc
    days = min(max(1, lifetime // DAY), pem.days_left(ca))
    if days < 1:
        return None
    expires_soon = old.not_valid_after_utc - now < lifetime / 3
    can_last_longer = now + days * DAY > old.not_valid_after_utc
    # The clock was ahead when such a certificate was issued, unless the clock is behind now.
    starts_too_late = old.not_valid_before_utc > now and not _is_clock_behind(now)
    if not (starts_too_late or (expires_soon and can_last_longer)):
        return None
    renewed = pem.issue(
        ca,
        pki.ca_key.read_text(),
        pem.public_key(pki.key.read_text()),
        authority.common_name(old),
        authority.subject_alt_names(old),
        days,
    )
    write_private(pki.certificate, renewed.encode())
    return pem.load(renewed).not_valid_after_utc


def _is_issued_here(pki: Directory) -> bool:
    """Check that the certificate comes from a CA that vswitchctl has created, and not from the user."""
    files = (pki.certificate, pki.key, pki.ca, pki.ca_key)
    if pki.certificate.is_symlink() or not all(file.exists() for file in files):
        return False
    certificate = pki.certificate.read_text(errors="replace")
    ca = pki.ca.read_text(errors="replace")
    return (
        pem.is_issued_by(certificate, ca)
        and authority.common_name(pem.load(ca)).startswith(authority.CA_NAME)
        and authority.matches_key(pem.load(ca), pki.ca_key)
        and authority.matches_key(pem.load(certificate), pki.key)
    )


def _is_clock_behind(now: datetime) -> bool:
    """Check whether the clock shows a time before this program was built."""
    return now.timestamp() < Path(vswitchctl.__file__).stat().st_mtime
