"""One domain that libvirt is slow or unable to describe is that domain's problem alone."""

import threading
import time
from queue import Queue
from typing import Any

import libvirt
import pytest

from tests.support.samples.observed_nics import KEY, LINK, MAC, TOPOLOGY, URI, domain, netlink, nic, ovs
from vswitchctl.compiler.vm_nic_facts import vm_facts
from vswitchctl.compiler.wiring import compile_wiring
from vswitchctl.drivers.libvirt import connection, reader_pool
from vswitchctl.drivers.libvirt.domain_reader import is_incoming, read_domain
from vswitchctl.drivers.libvirt.reader_pool import ReaderPool
from vswitchctl.model.state.domains import Domain, ObservedDomains, VifKey
from vswitchctl.model.state.resources import Facts, OvsPortSpec, PortKey, TapSpec, VifMarks


def test_what_hangs_delays_no_other_and_is_told_later() -> None:
    gate, answered = threading.Event(), threading.Event()

    def call(key: str) -> str:
        if key == "hung":
            gate.wait()
        return key.upper()

    readers = ReaderPool("test", call, answered.set)
    try:
        answers, pending = readers.read(["hung", "a", "b"])
        assert (dict(answers), pending) == ({"a": "A", "b": "B"}, {"hung"})
        answers, pending = readers.read(["c"])
        assert (dict(answers), pending) == ({"c": "C"}, {"hung"})
        answered.clear()
        gate.set()
        assert answered.wait(10)
        assert dict(readers.read([])[0]) == {"hung": "HUNG"}
    finally:
        gate.set()
        readers.close()


def test_domains_that_hang_again_leave_a_reader_to_the_others(monkeypatch: pytest.MonkeyPatch) -> None:
    """As with four whose QEMU hangs: libvirt gives each call up after 30 s, and then they are read again."""
    monkeypatch.setattr(reader_pool, "ANSWER_TIMEOUT", 0.01)
    hung = [f"hung{number}" for number in range(reader_pool.MAX_READERS)]
    gate, answered, known = threading.Event(), Queue[None](), set[str]()

    def call(key: str) -> str:
        if key in known:
            gate.wait()
        elif key in hung:
            known.add(key)
            time.sleep(0.02)
        return key.upper()

    readers = ReaderPool("test", call, lambda: answered.put(None))
    try:
        readers.read(hung)
        for _ in hung:
            answered.get(timeout=10)
        readers.read([])
        assert readers.read(hung) == ({}, set(hung))
        monkeypatch.setattr(reader_pool, "ANSWER_TIMEOUT", 10)
        assert dict(readers.read(["a", "b"])[0]) == {"a": "A", "b": "B"}
        gate.set()
        for _ in ("a", "b", *hung):
            answered.get(timeout=10)
        assert readers.read([])[0].keys() == set(hung), "each had its turn"
    finally:
        gate.set()
        readers.close()


def test_an_answer_from_before_the_switch_over_does_not_take_it_back(monkeypatch: pytest.MonkeyPatch) -> None:
    """Else the source host would call its migration failed, and all hosts would send to it again."""
    monkeypatch.setattr(reader_pool, "ANSWER_TIMEOUT", 0.05)
    changed, asked, gates = Queue[None](), Queue[None](), Queue[threading.Event]()

    def read(*arguments: Any) -> Domain | None:
        answer = read_domain(*arguments)
        gate = threading.Event()
        gates.put(gate)
        asked.put(None)
        gate.wait()
        return answer

    def states() -> list[tuple[str, str]]:
        return [(one.state, one.migration) for one in watched.cache.domains.values()]

    libvirt.virEventRegisterDefaultImpl()  # before the first connection; no event is needed
    watched = connection.Connection("test:///default", lambda: changed.put(None))
    try:
        while states() != [("running", "")]:
            changed.get(timeout=10)
        (uuid,) = watched.cache.domains
        monkeypatch.setattr(connection, "read_domain", read)
        watched.look_again([uuid])
        asked.get(timeout=10)
        watched._life_event(None, watched.find(uuid), *connection._PAUSED_FOR_MIGRATION, None)
        while states() != [("paused", "out")]:
            changed.get(timeout=10)
        gates.get().set()
        asked.get(timeout=10)  # the first answer is taken, and the domain read anew
        time.sleep(0.1)
        assert states() == [("paused", "out")]
        gates.get().set()
        while states() != [
            ("running", "")
        ]:  # the test driver migrates nothing: this one is newer than the event
            changed.get(timeout=10)
    finally:
        monkeypatch.undo()
        watched.close(1)


def test_who_hands_a_domain_over_knows_first_that_it_stands_still(monkeypatch: pytest.MonkeyPatch) -> None:
    """And all others know it, too, where libvirt then says nothing else."""
    told, gate = Queue[str](), threading.Event()

    def read(_: Any, __: str, uuid: str, *___: Any) -> Domain:
        gate.wait(10)
        return watched.cache.domains[uuid]

    libvirt.virEventRegisterDefaultImpl()
    watched = connection.Connection("test:///default", lambda: told.put("all"), lambda: told.put("leaving"))
    try:
        while not watched.cache.domains:
            told.get(timeout=10)
        watched.refresh(10)
        while not told.empty():
            told.get()
        (uuid,) = watched.cache.domains
        monkeypatch.setattr(connection, "read_domain", read)
        watched._life_event(None, watched.find(uuid), *connection._PAUSED_FOR_MIGRATION, None)
        assert told.get(timeout=10) == "leaving"
        assert watched.cache.domains[uuid].migration == "out"
        assert told.empty()
        gate.set()
        assert told.get(timeout=10) == "all"
    finally:
        gate.set()
        watched.close(1)


def test_a_domain_is_on_its_way_while_it_starts_where_it_has_no_progress_here() -> None:
    """libvirt says so itself only when its QEMU runs."""

    class Starting:
        def state(self) -> tuple[int, int]:
            return libvirt.VIR_DOMAIN_PAUSED, libvirt.VIR_DOMAIN_PAUSED_STARTING_UP

        def jobInfo(self) -> None:
            error = libvirt.libvirtError("on the source host")
            error.err = (libvirt.VIR_ERR_OPERATION_UNSUPPORTED,)
            raise error

        def autostart(self) -> int:
            return 0

        def XMLDesc(self, _flags: int) -> str:
            return "<domain/>"

        def name(self) -> str:
            return "db"

        def UUIDString(self) -> str:
            return "u-1"

        def isActive(self) -> bool:
            return True

    class Host:
        def lookupByUUIDString(self, _uuid: str) -> Starting:
            return Starting()

    assert is_incoming(Starting())
    found = [read_domain(Host(), URI, "u-1", None, coming) for coming in ((), ("u-1",))]
    assert [(one.starting, one.migration) for one in found if one] == [(True, ""), (False, "in")]


def test_a_domain_that_failed_to_come_may_start_by_itself_later() -> None:
    """libvirt has no event for a start that fails: one that is defined here stays, and is shut off."""
    changed = Queue[None]()
    libvirt.virEventRegisterDefaultImpl()
    watched = connection.Connection("test:///default", lambda: changed.put(None))
    try:
        while not watched.cache.domains:
            changed.get(timeout=10)
        (uuid,) = watched.cache.domains
        for one in (uuid, "one that is gone"):
            watched._asked.add(one)
            watched._coming.add(one)
        watched.refresh(10)
        assert not watched._coming, "else its next start is taken for a migration"
        assert not watched._asked, "else its next migration is noticed late"
    finally:
        watched.close(1)


def test_many_domains_that_start_at_once_leave_libvirt_to_the_readers(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """libvirtd takes five calls of a client, and one about a domain that starts here ends with its start."""
    calls, gate = Queue[str](), threading.Event()

    def is_incoming(uuid: str) -> bool:
        calls.put(uuid)
        gate.wait(10)
        return True

    libvirt.virEventRegisterDefaultImpl()
    changed = Queue[None]()
    watched = connection.Connection("test:///default", lambda: changed.put(None))
    monkeypatch.setattr(watched, "find", lambda uuid: uuid)
    monkeypatch.setattr(connection, "is_incoming", is_incoming)
    try:
        while not watched.cache.domains:
            changed.get(timeout=10)
        watched.refresh(10)
        for uuid in ("u-1", "u-2", "u-3"):
            watched.ask_incoming(uuid)
        assert calls.get(timeout=10) == "u-1"
        time.sleep(0.1)
        assert calls.empty()
        watched._asked.discard("u-2")  # as an event does: it has started
        gate.set()
        assert calls.get(timeout=10) == "u-3"
    finally:
        gate.set()
        watched.close(1)


def test_what_a_call_raises_is_raised_where_it_is_asked_for() -> None:
    def call(key: str) -> str:
        raise LookupError(key)

    readers = ReaderPool("test", call, lambda: None)
    try:
        with pytest.raises(LookupError, match="a"):
            readers.read(["a"])
    finally:
        readers.close()


def test_a_nic_stays_plugged_while_its_domain_is_not_described() -> None:
    """As after a restart of the daemon, while the domain has a job."""
    marks = VifMarks("i-1", MAC, "u-1", "db")
    ports = {PortKey("br-a", "vnet0"): OvsPortSpec(LINK, vif=marks)}
    there = Domain(URI, "db", "u-1", "unknown", True, problem="it has a job", unread=True)
    other = domain(nic(mac="52:54:00:aa:00:02", device="vnet1"), name="web", uuid="u-2")
    devices = netlink({"vnet0": "", "vnet1": ""}, {"vnet0": TapSpec(LINK)})
    facts = vm_facts(ObservedDomains((there, other)), devices, ovs(ports))
    vif = facts.vif(KEY)
    assert (vif.device, vif.status, vif.reason) == ("vnet0", "stale", "it has a job")
    assert compile_wiring(TOPOLOGY, Facts(vms=facts)).ovs.ports.keys() == ports.keys()
    assert facts.vif(VifKey("web", "52:54:00:aa:00:02")).status == "in-sync"
    assert facts.vif(VifKey("db", "52:54:00:aa:00:09")).status == "stale"
    assert facts.vif(VifKey("later", MAC)).status == "pending"


def test_a_renamed_domain_is_recognised_by_its_mac() -> None:
    observed = ObservedDomains((domain(nic(), name="db01"),))
    facts = vm_facts(observed, netlink({"vnet0": ""}), ovs())
    for known in (facts, facts.of(frozenset({"db"}))):
        assert "domain 'db01' has the declared MAC address" in known.vif(KEY).reason
        assert "'domain: db01'" in known.vif(KEY).reason
    clone = domain(nic(device="vnet1"), name="db02", uuid="u-2")
    facts = vm_facts(ObservedDomains((*observed.domains, clone)), netlink({}), ovs())
    assert facts.vif(KEY).reason == "there is no domain 'db' yet", "nothing tells which of them it is"
