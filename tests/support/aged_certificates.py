"""Issue a host's certificate as if the clock had shown another time."""

from datetime import datetime, timedelta, tzinfo

import pytest

from vswitchctl.pki import authority
from vswitchctl.pki.directory import Directory


def issue_aged(pki: Directory, age_days: float, days: int = authority.HOST_CERTIFICATE_DAYS) -> None:
    class Earlier:
        @staticmethod
        def now(zone: tzinfo) -> datetime:
            return datetime.now(zone) - timedelta(days=age_days)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(authority, "datetime", Earlier)
        issued = authority.issue(pki, "hv1", ["api.example.org", "192.0.2.1"], days)
    authority.write_certificate_files(pki.path, issued)
