"""What libvirt says of a guest, as it happens: by that, and by no clock, tests know how far a move is."""

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import NamedTuple

import libvirt

from tests.support.waiting import PATIENCE
from vswitchctl.drivers.libvirt import events
from vswitchctl.lab.libvirt import SOCKET
from vswitchctl.lab.machine import Machine


class Said(NamedTuple):
    """A lifecycle event and its detail."""

    event: int
    detail: int


COMES = Said(libvirt.VIR_DOMAIN_EVENT_STARTED, libvirt.VIR_DOMAIN_EVENT_STARTED_MIGRATED)
STANDS_STILL = Said(libvirt.VIR_DOMAIN_EVENT_SUSPENDED, libvirt.VIR_DOMAIN_EVENT_SUSPENDED_MIGRATED)
RUNS = Said(libvirt.VIR_DOMAIN_EVENT_RESUMED, libvirt.VIR_DOMAIN_EVENT_RESUMED_MIGRATED)
IS_GONE = Said(libvirt.VIR_DOMAIN_EVENT_STOPPED, libvirt.VIR_DOMAIN_EVENT_STOPPED_MIGRATED)


@contextmanager
def when(machine: Machine, guest: str, said: Said, act: Callable[[], None]) -> Iterator[None]:
    """Do something the moment a host's libvirt says this, which it has to before the end."""
    events.ensure_running()
    done, failed = threading.Event(), list[Exception]()

    def heard(_connection: object, domain: libvirt.virDomain, event: int, detail: int, _: object) -> None:
        if (domain.name(), event, detail) == (guest, *said) and not done.is_set():
            try:
                act()
            except Exception as error:  # noqa: BLE001 - libvirt's thread would print it and go on
                failed.append(error)
            done.set()

    connection = libvirt.openReadOnly(f"qemu+unix:///system?socket={machine.path(SOCKET)}-ro")
    try:
        connection.domainEventRegisterAny(None, libvirt.VIR_DOMAIN_EVENT_ID_LIFECYCLE, heard, None)
        yield
        assert done.wait(PATIENCE), f"libvirt did not say {said} of {guest}"
    finally:
        connection.close()
    assert not failed, failed
