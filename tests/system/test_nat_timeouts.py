"""An idle UDP connection through NAT outlasts the datapath's default timeout of 30 seconds."""

from __future__ import annotations

import pytest

from tests.support.scenarios.nat import FILE, translated
from tests.support.scenarios.nat_timeouts import check_idle_udp_connection
from tests.support.waiting import until

pytestmark = pytest.mark.both_datapaths

__all__ = ["translated"]


def test_a_late_reply_passes_nat_and_an_acl(translated, tmp_path) -> None:
    check_idle_udp_connection(translated, tmp_path, silence=125)
    translated.cli("destroy", "nat", "--yes")
    until(lambda: not translated.vsctl("list", "Datapath").strip(), "the timeouts are deleted")
    translated.apply(FILE)
