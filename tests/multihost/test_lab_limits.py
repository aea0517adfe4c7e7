"""The daemons of the tests' lab hosts run under the limits of the systemd unit."""

import pytest

from tests.support.daemon.service_limits import assert_confined
from tests.support.lab.labs import Lab

pytestmark = pytest.mark.ci


def test_the_daemon_of_every_host_is_confined(lab: Lab) -> None:
    for host in ("hv1", "hv2", "hv3"):
        assert_confined(lab.machine(host).processes()["daemon"])
