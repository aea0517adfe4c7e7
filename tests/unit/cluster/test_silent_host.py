"""The reason for a silent host names that host once."""

import pytest

from vswitchctl.cluster.daemons.api_errors import HostUnreachable
from vswitchctl.cluster.daemons.planned_absence import PlannedAbsence
from vswitchctl.cluster.daemons.silent_host import silent_host
from vswitchctl.errors import Unreachable


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        (Unreachable("the database is unreachable"), "host data does not reply: the database is unreachable"),
        (HostUnreachable("host 'data' does not reply in time"), "host 'data' does not reply in time"),
        (PlannedAbsence.of("data"), "host data is off for maintenance"),
    ],
)
def test_the_reason_names_the_host_once(error: Unreachable, reason: str) -> None:
    assert silent_host("data", error).reason == reason
