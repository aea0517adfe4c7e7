"""Compare this host's clock with the clock of a member, and with the dates of certificates."""

import time
from datetime import UTC, datetime
from typing import Final

from vswitchctl.errors import UserError
from vswitchctl.pki import authority, pem

NO_CHECK_TIME: Final = 0x200000
"""With X509_V_FLAG_NO_CHECK_TIME of openssl/x509_vfy.h, TLS ignores the dates of certificates.

The membership service needs this flag, because it must repair the effects of a wrong clock.
"""

MAX_JOIN_SKEW: Final = authority.MAX_CLOCK_SKEW.total_seconds() / 2
"""The clock of a joining host may differ by this many seconds from the clock of the member.

Any two hosts then accept each other's new certificates.
"""

CLOCK_REMEDY: Final = "correct the wrong clock, for example with 'timedatectl set-ntp true'"


def check_clock(member: str, member_time: float) -> None:
    """Raise UserError if this host's clock is too far from the time that a member has just reported."""
    now = time.time()
    if abs(now - member_time) > MAX_JOIN_SKEW:
        raise UserError(
            f"cannot join the cluster, because the clocks differ: this host has {_format(now)}, but the "
            f"member at {member} has {_format(member_time)}",
            f"{CLOCK_REMEDY}, and use the same token again",
        )


def check_dates(certificate: str, subject: str) -> None:
    """Raise UserError unless a certificate is valid now. `subject` describes the certificate."""
    if not pem.is_valid_now(certificate):
        loaded = pem.load(certificate)
        start = loaded.not_valid_before_utc.timestamp()
        end = loaded.not_valid_after_utc.timestamp()
        raise UserError(
            f"{subject} is valid from {_format(start)} to {_format(end)}, but the clock of this host has "
            f"{_format(time.time())}",
            f"compare the clocks of this host and the members, and {CLOCK_REMEDY}",
        )


def _format(seconds: float) -> str:
    return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%d %H:%M:%S} UTC"
