"""Queues of ports in Open vSwitch's database and, by tc(8), in the kernel: made, changed, healed, removed."""

import os
import re
import signal
import threading
from collections.abc import Iterator
from dataclasses import replace

import pytest

from tests.support.switch.instances import HostNamespace, Ovs
from tests.support.switch.ovs_changes import WatchedDriver, add, change, port, remove
from vswitchctl.drivers.ovsdb.select import select
from vswitchctl.model.state.queue import Guarantee, QueuesSpec
from vswitchctl.model.state.resources import Owner, PortKey, VifMarks

WAIT = 60.0

KEY = PortKey("br-a", "p1")
GOLD, TIN = (Owner("t", f"interfaces/{name}:eth0") for name in ("gold", "tin"))
BOTH = (Guarantee(1, 15_000_000, GOLD), Guarantee(2, 2_000_000, TIN))
SHAPED = replace(port("p1"), queues=QueuesSpec(20_000_000, BOTH))
PLAIN = port("p1")


@pytest.fixture
def driver(ovs: Ovs, host_ns: HostNamespace) -> Iterator[WatchedDriver]:
    for name in ("p1", "p2"):
        host_ns.run("ip", "link", "add", "name", name, "type", "veth", "peer", "name", f"{name}-p")
    watched = WatchedDriver(ovs.db)
    assert watched.apply([add("br-a"), add(KEY, SHAPED), add(PortKey("br-a", "p2"))]) == []
    assert watched.wait_ofports([KEY], WAIT)
    assert watched.wait_applied(WAIT)
    yield watched
    watched.close()


def versions(ovs: Ovs) -> dict[str, str]:
    """Queue -> the version of its row."""
    rows = select(ovs.db, "Open_vSwitch", {"Queue": ("_uuid", "_version")})["Queue"]
    return {row["_uuid"]: row["_version"] for row in rows}


def classes(host: HostNamespace) -> list[str]:
    text = host.run("tc", "class", "show", "dev", "p1")
    return sorted(line.partition(" burst")[0] for line in text.splitlines() if " parent " in line)


def test_a_port_has_its_queues_and_the_mark_of_each_sender(
    ovs: Ovs, driver: WatchedDriver, host_ns: HostNamespace
) -> None:
    assert driver.read().owned.ports[KEY] == SHAPED
    assert [text.split(" prio 0 ")[1] for text in classes(host_ns)] == [
        "rate 12Kbit ceil 20Mbit",
        "rate 15Mbit ceil 20Mbit",
        "rate 2Mbit ceil 20Mbit",
    ]
    marks = ovs.vsctl("--columns=external_ids", "--no-headings", "--format=csv", "list", "Queue")
    assert {"t/interfaces/gold:eth0", "t/interfaces/tin:eth0"} == set(re.findall(r"t/[\w/:]+", marks))


def test_a_changed_rate_writes_one_row(ovs: Ovs, driver: WatchedDriver, host_ns: HostNamespace) -> None:
    before = versions(ovs)
    wanted = replace(
        SHAPED, queues=QueuesSpec(20_000_000, (Guarantee(1, 15_000_000, GOLD), Guarantee(2, 3_000_000, TIN)))
    )
    assert driver.apply([change(KEY, wanted, SHAPED)]) == []
    after = versions(ovs)
    assert before.keys() == after.keys()
    assert len(before.items() - after.items()) == 1
    assert driver.read().owned.ports[KEY] == wanted


@pytest.mark.parametrize(
    "alter",
    [
        ("set", "Queue", "{queue}", "other_config:min-rate=1"),
        ("set", "Queue", "{queue}", "other_config:max-rate=1000"),
        ("set", "QoS", "{qos}", "other_config:max-rate=1"),
        ("set", "QoS", "{qos}", "type=linux-hfsc"),
        ("clear", "QoS", "{qos}", "queues"),
        ("clear", "Port", "p1", "qos"),
    ],
)
def test_queues_altered_by_hand_are_drift_and_set_right(
    ovs: Ovs, driver: WatchedDriver, alter: tuple[str, ...]
) -> None:
    names = {"qos": ovs.vsctl("get", "Port", "p1", "qos"), "queue": next(iter(versions(ovs)))}
    ovs.vsctl(*(word.format(**names) for word in alter))
    found = driver.read_until(lambda it: it.owned.ports[KEY] != SHAPED).owned.ports[KEY]
    assert driver.apply([change(KEY, SHAPED, found)]) == []
    assert driver.read_until(lambda it: it.owned.ports[KEY] == SHAPED)
    assert len(ovs.vsctl("--columns=_uuid", "--no-headings", "list", "QoS").split()) == 2


def test_lost_queues_come_back_even_if_the_switch_is_slow_to_see_the_cleared_qos(
    ovs: Ovs, driver: WatchedDriver, host_ns: HostNamespace
) -> None:
    host_ns.run("tc", "qdisc", "delete", "dev", "p1", "root")
    vswitchd = ovs.pid("ovs-vswitchd")
    os.kill(vswitchd, signal.SIGSTOP)
    resume = threading.Timer(1.0, os.kill, [vswitchd, signal.SIGCONT])
    resume.start()
    ovs.vsctl("--no-wait", "clear", "Port", "p1", "qos")
    found = driver.read_until(lambda it: it.owned.ports[KEY] != SHAPED).owned.ports[KEY]
    assert driver.apply([change(KEY, SHAPED, found)]) == []
    resume.join()
    assert driver.wait_applied(WAIT)
    assert any("15Mbit" in text for text in classes(host_ns))


@pytest.mark.parametrize("removed", [False, True])
def test_nothing_is_left_on_a_device_that_needs_no_queues(
    ovs: Ovs, driver: WatchedDriver, host_ns: HostNamespace, removed: bool
) -> None:
    assert "htb" in host_ns.run("tc", "qdisc", "show", "dev", "p1")
    assert driver.apply([remove(KEY, SHAPED) if removed else change(KEY, PLAIN, SHAPED)]) == []
    assert driver.wait_applied(WAIT)
    assert "htb" not in host_ns.run("tc", "qdisc", "show", "dev", "p1")
    assert ovs.vsctl("list", "Queue") == ""
    assert driver.read().owned.ports.get(KEY) == (None if removed else PLAIN)


def test_a_port_with_a_qos_of_others_gets_no_queues_and_is_named(ovs: Ovs, driver: WatchedDriver) -> None:
    theirs = ovs.vsctl(
        "--", "set", "port", "p2", "qos=@q", "--", "--id=@q", "create", "qos", "type=linux-sfq"
    )
    key = PortKey("br-a", "p2")
    found = driver.read_until(lambda it: it.foreign).owned.ports[key]
    (failure,) = driver.apply([change(key, replace(port("p2"), queues=QueuesSpec(10**7)), found)])
    assert (
        "port 'p2' has a QoS record (linux-sfq) that vswitchctl did not create, so the port gets no queues"
        in failure.message
    )
    assert ovs.vsctl("get", "port", "p2", "qos") == theirs
    assert driver.read().owned.ports[key] == found


def test_a_vm_port_with_a_foreign_qos_stays_on_its_bridge(ovs: Ovs, driver: WatchedDriver) -> None:
    mac = "52:54:00:00:00:01"
    ovs.vsctl(
        *("add-br", "theirs", "--", "set", "bridge", "theirs", "datapath_type=netdev"),
        *("--", "add-port", "theirs", "p2-p", "qos=@q", "--", "--id=@q", "create", "qos", "type=linux-sfq"),
        *("--", "set", "interface", "p2-p", f'external_ids:attached-mac="{mac}"'),
    )
    driver.read_until(lambda state: "theirs" in repr(state))
    spec = replace(port("p2-p"), queues=QueuesSpec(10**7), vif=VifMarks("nic", mac, "id", "vm", "theirs"))
    (failure,) = driver.apply([add(PortKey("br-a", "p2-p"), spec)])
    assert "has a QoS record" in failure.message
    assert ovs.vsctl("port-to-br", "p2-p").strip() == "theirs"
