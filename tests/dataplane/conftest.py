"""Fixtures on real daemons. Every test has its own; a missing program fails the test that needs it."""

import contextlib
from collections.abc import Callable, Iterator
from pathlib import Path
from random import Random

import pytest

import vswitchctl.intent
from tests.support.database.intent_server import IntentServer, intent_server
from tests.support.simulation.policies import document
from tests.support.switch.instances import HostNamespace, Ovs, database, host_namespace, open_vswitch
from tests.support.switch.netlink_host import Host, netlink_host
from tests.support.switch.ovs_changes import WatchedDriver
from tests.support.switch.simulated_switches import Switches
from tests.support.traffic.linux_lan import Lan
from vswitchctl.drivers.openflow import OpenFlowDriver


@pytest.fixture
def host_ns() -> Iterator[HostNamespace]:
    """A network namespace that plays the host: `.name`, `.run(*argv)`, `with .enter():`."""
    with host_namespace() as host:
        yield host


@pytest.fixture
def host() -> Iterator[Host]:
    """A netlink driver in a network namespace of its own, and witnesses of what it makes."""
    with netlink_host() as made:
        yield made


@pytest.fixture
def ovs(host_ns: HostNamespace) -> Iterator[Ovs]:
    """A private Open vSwitch, datapath netdev, running inside `host_ns`.

    `.db` remote 'unix:...', `.rundir`, and the witnesses `.vsctl(*args)`, `.ofctl(*args)`, `.appctl(*args)`.
    `.kill(program)`, `.end(program)`, `.start_vswitchd()` and `.start_database()` play crashes and restarts.
    """
    with open_vswitch(host_ns) as instance:
        yield instance


@pytest.fixture
def make_ovs(host_ns: HostNamespace) -> Iterator[Callable[..., Ovs]]:
    """`make_ovs(host=None, dummy=False)`: as many instances as a test wants; dummy ones need no devices."""
    with contextlib.ExitStack() as stack:

        def make(host: HostNamespace | None = None, dummy: bool = False) -> Ovs:
            return stack.enter_context(open_vswitch(host or host_ns, dummy))

        yield make


@pytest.fixture
def bridge(make_ovs: Callable[..., Ovs]) -> Iterator[tuple[Ovs, OpenFlowDriver]]:
    """A bridge `br0` without ports, and our session with it."""
    ovs = make_ovs(dummy=True)
    ovs.vsctl("add-br", "br0", "--", "set", "bridge", "br0", "fail_mode=secure")
    driver = OpenFlowDriver(ovs.rundir)
    driver.connect(["br0"])
    try:
        yield ovs, driver
    finally:
        driver.close()


@pytest.fixture
def make_host_ns() -> Iterator[Callable[[], HostNamespace]]:
    """`make_host_ns()`: further namespaces, for tests with several hosts."""
    with contextlib.ExitStack() as stack:
        yield lambda: stack.enter_context(host_namespace())


@pytest.fixture
def intent_db_socket() -> Iterator[Path]:
    """The socket of a private ovsdb-server that holds an empty database of vswitchctl's schema."""
    with database(Path(vswitchctl.intent.__file__).with_name("vswitchctl.ovsschema")) as socket:
        yield socket


@pytest.fixture(params=["file", "cluster"])
def server(request: pytest.FixtureRequest) -> Iterator[IntentServer]:
    """A private intent database: a file, and a cluster."""
    with intent_server(clustered=request.param == "cluster") as running:
        yield running


@pytest.fixture
def switches(make_ovs: Callable[..., Ovs]) -> Iterator[Switches]:
    """Bridges without devices, for the endpoints of `tests.support.simulation.policies.document`."""
    made = Switches(make_ovs(dummy=True), list(document(Random(0)).endpoints()))
    try:
        yield made
    finally:
        made.close()


@pytest.fixture
def driver(ovs: Ovs) -> Iterator[WatchedDriver]:
    """An OVSDB driver that is connected to `ovs`."""
    driver = WatchedDriver(ovs.db)
    yield driver
    driver.close()


@pytest.fixture
def make_lan(host_ns: HostNamespace) -> Iterator[Callable[..., Lan]]:
    """A function that connects namespaces by plain Linux bridges."""
    with contextlib.ExitStack() as stack:

        def make(**bridge: str) -> Lan:
            lan = Lan()
            stack.callback(lan.remove)
            lan.wire(host_ns, bridge)
            return lan

        yield make


@pytest.fixture
def web(host: Host) -> str:
    """The name of a namespace that has a route, and a link to the Linux bridge lan0."""
    name = host.namespace(("10.8.0.0/16", "10.1.0.1"))
    host.bridge("lan0")
    host.link("web", name, "10.1.0.11/24", master="lan0")
    host.reconcile()
    return name
