"""The failures of each kind of site, and what the manual promises about them."""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from typing import NamedTuple

from tests.support.lab.nat_site import unplugged
from tests.support.single_failures.sites import TemplateSite


class Promise(NamedTuple):
    """Words in a page of the manual, and the longest interruption in seconds that they allow."""

    page: str
    words: str
    seconds: float


_HOSTS = "docs/concepts/hosts.md"
_ROUTING = "docs/concepts/routing.md"

NO_LOSS = Promise(_HOSTS, "existing traffic continues if they fail", 0.0)
FAILOVER = Promise(_ROUTING, "traffic resumes after about a second", 2.5)
DETOUR = Promise(_HOSTS, "After about a second, traffic detours through a third host", 2.5)
LOST_TUNNELS = Promise(_ROUTING, "within about 10 seconds for tunnels", 10.0)
LOST_VLAN = Promise(_ROUTING, "30 for a VLAN", 30.0)
HANDOVER = Promise(_ROUTING, "This handover can lose packets for a fraction of a second", 0.95)

PROMISES = NO_LOSS, FAILOVER, DETOUR, LOST_TUNNELS, LOST_VLAN, HANDOVER

Inject = Callable[[TemplateSite, str], AbstractContextManager[object]]
"""Breaks a part of a host for the duration of a block."""


class Failure(NamedTuple):
    """A way to break a host.

    - `on_gateway` holds for the healthy hosts if the gateway host fails. Otherwise, they must lose nothing.
    - `own` holds for the guest of the failed host, which is cut off if this is None.
    - `status` must say `words`, which is empty if the failure is over by then or stops nothing.
    - `hides_host` is true if a daemon or a switch cannot be asked, so that a trace may have no result.
    - `seconds` is the least time for which the effects are watched.
    """

    name: str
    inject: Inject
    on_gateway: Promise = NO_LOSS
    own: Promise | None = None
    words: str = ""
    hides_host: bool = False
    seconds: float = 3.0


def _cables(*ports: str) -> Inject:
    @contextmanager
    def inject(site: TemplateSite, host: str) -> Iterator[None]:
        with ExitStack() as stack:
            for port in ports:
                stack.enter_context(unplugged(site, port.format(host[-1])))
            yield

    return inject


def _lab_fault(kind: str) -> Inject:
    @contextmanager
    def inject(site: TemplateSite, host: str) -> Iterator[None]:
        site.ok("fail", kind, host, *([site.witness] if kind == "link" else []))
        try:
            yield
        finally:
            site.ok("heal")

    return inject


def _command(script: str) -> Inject:
    @contextmanager
    def inject(site: TemplateSite, host: str) -> Iterator[None]:
        site.run(host, "sh", "-ec", script)
        yield

    return inject


def _crash(pidfiles: str) -> Inject:
    return _command(f"kill -KILL $(cat {pidfiles})")


@contextmanager
def _without_supervisor(site: TemplateSite, host: str) -> Iterator[None]:
    try:
        with _crash("/run/vswitchctl/supervisor.pid")(site, host):
            yield
    finally:
        site.run(host, "vswitchctl", "up")


def _blocked_port(port: int) -> Inject:
    return lambda site, host: site.dropping(f"oifname link{host[-1]} udp dport {port}")


_NO_OUTSIDE = "have lost the outside"
_NO_REPLY = "does not reply"

_PROCESSES = (
    Failure("daemon", _lab_fault("daemon"), own=NO_LOSS, words=_NO_REPLY, hides_host=True),
    Failure("libvirtd", _lab_fault("libvirt"), own=NO_LOSS, words="libvirt"),
    Failure("ovs-vswitchd", _crash("/run/vswitchctl/ovs/ovs-vswitchd.pid"), FAILOVER, hides_host=True),
    # The userspace datapath receives nothing while ovs-vswitchd has no database, not even heartbeats.
    Failure("ovsdb-server", _crash("/run/vswitchctl/ovs/ovsdb-server.pid"), FAILOVER),
    Failure("database", _crash("/run/vswitchctl/intent.pid"), own=NO_LOSS),
    Failure("dnsmasq", _crash("/run/vswitchctl-dhcp/*/pid"), own=NO_LOSS),
    Failure("dnsmasq-keeper", _crash("/run/vswitchctl-dhcp/keeper.pid"), own=NO_LOSS),
    Failure("supervisor", _without_supervisor, own=NO_LOSS),
)
_ONE_HOST = (Failure("cable", _cables("link{}"), words="has no carrier"), *_PROCESSES)
_ANY_CLUSTER = (
    Failure("management-cable", _cables("mgmt{}"), own=NO_LOSS, words=_NO_REPLY, hides_host=True),
    Failure("power", _lab_fault("host"), FAILOVER, words=_NO_REPLY, hides_host=True),
    *_PROCESSES,
)
_UPLINK = Failure("uplink-cable", _cables("uplink{}-0"), FAILOVER, words="has no carrier")
_TUNNEL_CABLE = Failure("tunnel-cable", _cables("link{}"), LOST_TUNNELS, words=_NO_OUTSIDE, seconds=9)
_SHARED_CABLE = _TUNNEL_CABLE._replace(
    name="shared-cable", inject=_cables("link{}", "mgmt{}"), words=_NO_REPLY, hides_host=True
)
"""In the template, one NIC has the tunnels and the management address."""

_ANY_OVERLAY = (
    _TUNNEL_CABLE,
    _SHARED_CABLE,
    Failure("one-tunnel", _lab_fault("link"), own=DETOUR, words="takes a detour"),
    _UPLINK._replace(own=DETOUR),
    *_ANY_CLUSTER,
)
_KILL_HOLDER = _command("kill -KILL $(nft list tables | grep -oP 'held-\\K[0-9]+')")

FAILURES = {
    "through_host": (*_ONE_HOST, Failure("table-holder", _KILL_HOLDER, own=NO_LOSS)),
    "nat": _ONE_HOST,
    "trunk": (
        _UPLINK,
        Failure("inside-vlan", lambda site, host: site.without_vlan(host, 101), LOST_VLAN, words=_NO_OUTSIDE),
        *_ANY_CLUSTER,
    ),
    "overlay": (_TUNNEL_CABLE._replace(name="blocked-port", inject=_blocked_port(4789)), *_ANY_OVERLAY),
    "wireguard": (
        _TUNNEL_CABLE._replace(name="blocked-port", inject=_blocked_port(6644)),
        Failure("deleted-device", _command("ip link delete vswitchctl-wg"), LOST_TUNNELS, seconds=9),
        *_ANY_OVERLAY,
    ),
}


class Row(NamedTuple):
    """A failure of the host that has a `role` in a kind of site: 'gateway' or 'other'."""

    kind: str
    role: str
    failure: Failure

    def __str__(self) -> str:
        return f"{self.kind}-{self.role}-{self.failure.name}"


def list_rows(*kinds: str) -> Iterator[Row]:
    for kind in kinds:
        failures = FAILURES[kind]
        yield from (Row(kind, "gateway", failure) for failure in failures)
        if kind not in ("through_host", "nat"):
            yield from (Row(kind, "other", failure) for failure in failures)
