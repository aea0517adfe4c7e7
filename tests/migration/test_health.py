"""A live migration raises no alarm on either host."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.waiting import until

INTERFACE = "web:52:54:00:aa:00:02"


def health_by_host(hosts):
    views = hosts.api("hv3", "/health?kind=vm-interface")
    views = [view for view in views if view["name"] == INTERFACE]
    assert {view["health"] for view in views} <= {"ok", "inactive"}, views
    return {view["host"]: view["health"] for view in views}


@pytest.mark.usefixtures("at_home")
def test_interface_is_never_faulty_during_a_migration(hosts):
    until(lambda: hosts.pinged("web"), "the VM replies")
    for source, destination in (("hv2", "hv1"), ("hv1", "hv2")):
        with ThreadPoolExecutor(1) as thread:
            migration = thread.submit(hosts.migrate, "web", source, destination)
            until(lambda: health_by_host(hosts) is not None and migration.done(), "the migration ends")  # noqa: B023
            migration.result()
        until(lambda: health_by_host(hosts) == {destination: "ok"}, "the new host reports the VM")  # noqa: B023
