"""A starting daemon leaves a NIC alone until the host has configured it as before."""

from pathlib import Path

from vswitchctl.drivers.boot_records import BootRecords
from vswitchctl.model.state.host_device import DeviceUse
from vswitchctl.reconcile.boot_guard import SETTLE_INTERVAL, SHARED_NIC_TIMEOUT, BootGuard


class BootedHost:
    def __init__(self, directory: Path, *, shared: bool, released: bool = False) -> None:
        self.records = BootRecords(directory, directory)
        self.records.used.write({"eth0": "an IPv4 address\nthe default route\n"})
        if shared:
            self.records.shared.write({"eth0": "lan/nodes/wan 1500 02:00:00:00:00:01\n"})
        if released:
            (directory / "released-eth0").touch()
        self.use = DeviceUse()
        self.now = 0.0
        self._guard = BootGuard(self.records, lambda _: {"eth0": self.use}, lambda: self.now)

    def waits(self, after: float = 0) -> bool:
        self.now += after
        return self._guard.uses({"eth0"})["eth0"].awaited is not None


def test_a_shared_nic_waits_for_its_address_and_its_route(tmp_path: Path) -> None:
    host = BootedHost(tmp_path, shared=True, released=True)
    for host.use in (DeviceUse(("2001:db8::1/64",), default_route=True), DeviceUse(("192.0.2.1/24",))):
        assert host.waits() and host.waits(after=SETTLE_INTERVAL)
    host.use = DeviceUse(("192.0.2.1/24",), default_route=True)
    assert host.waits() and not host.waits(after=SETTLE_INTERVAL)


def test_a_shared_nic_is_taken_after_the_timeout(tmp_path: Path) -> None:
    host = BootedHost(tmp_path, shared=True, released=True)
    assert host.waits() and not host.waits(after=SHARED_NIC_TIMEOUT)


def test_a_nic_that_is_configured_through_its_host_port_does_not_wait(tmp_path: Path) -> None:
    assert not BootedHost(tmp_path, shared=True).waits()


def test_a_nic_that_is_not_shared_waits_until_its_record_is_deleted(tmp_path: Path) -> None:
    host = BootedHost(tmp_path, shared=False)
    assert host.waits(after=2 * SHARED_NIC_TIMEOUT)
    host.records.used.write({})
    assert not host.waits()
