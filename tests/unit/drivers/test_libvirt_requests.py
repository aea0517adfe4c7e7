"""`status` and `vm list` read every domain, so each request to libvirt counts on a full host."""

from collections import Counter
from contextlib import closing

import libvirt
import pytest

from tests.support.samples.libvirt_objects import Answers
from tests.support.waiting import until
from vswitchctl.drivers.libvirt import calls
from vswitchctl.drivers.libvirt.driver import LibvirtDriver

URI = "test:///default"


def test_a_reload_sends_two_requests_for_a_running_domain_and_sees_autostart(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    requests = Counter[str]()

    def count(owner: type, name: str) -> None:
        method = getattr(owner, name)
        monkeypatch.setattr(owner, name, lambda *given: requests.update([name]) or method(*given))

    with closing(LibvirtDriver([URI])) as driver, closing(libvirt.open(URI)) as writer:
        until(lambda: driver.read().domains, "the driver has read the domain")
        count(libvirt.virConnect, "lookupByUUIDString")
        for name in ("state", "XMLDesc", "isActive", "autostart"):
            count(libvirt.virDomain, name)
        for autostart in (True, False):
            writer.lookupByName("test").setAutostart(autostart)
            driver.refresh(timeout=60)
            assert [(one.active, one.autostart) for one in driver.read().domains] == [(True, autostart)]
    assert requests == {"state": 2, "XMLDesc": 2}


@pytest.mark.parametrize(("macs", "requests"), [({"52:54:00:00:00:01"}, 1), ({"52:54:00:00:00:02"}, 2)])
def test_the_arp_table_is_read_only_for_a_nic_without_a_lease(macs: set[str], requests: int) -> None:
    sources, lease = [], {"hwaddr": "52:54:00:00:00:01", "addrs": [{"addr": "10.1.0.5", "prefix": 24}]}
    domain = Answers()
    domain.interfaceAddresses = lambda source: sources.append(source) or {"vnet0": lease}
    assert calls.addresses(domain, macs, agent=False)["52:54:00:00:00:01"].source == "lease"
    assert len(sources) == requests
