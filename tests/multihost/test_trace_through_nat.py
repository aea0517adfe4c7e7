"""A trace through NAT on a shared LAN agrees with real connections, whichever host translates."""

import json
from contextlib import contextmanager

import pytest

from tests.support.installed.sockets import connect, listen
from tests.support.lab.nat_site import FLOATING, SERVER, NatSite
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

TOPOLOGY = """
name: site
hosts: [hv1, hv2, hv3]
networks:
  db: {subnets: 10.2.0.0/24, gateway: 10.2.0.1}
  office: {subnets: 10.5.0.0/24, gateway: 10.5.0.1}
  outside: {subnets: 198.51.100.0/24, gateway: 198.51.100.2}
routers:
  edge:
    networks: [db]
    outside: outside
    nat: 198.51.100.10
    floating: {198.51.100.11: public}
    forwards: [{port: 7007, to: "neighbour:80"}]
    routes: [{to: default, via: 198.51.100.1}]
  other:
    networks: [office]
    outside: outside
    nat: 198.51.100.20
    routes: [{to: default, via: 198.51.100.1}]
nodes:
  rack: {kind: lan, interface: eno2, trunk: {outside: 100, db: 102, office: 105}, hosts: all}
  rack-br-hv3: {kind: uplink, interface: eno2, lan: rack, bridge: br-hv3, storm: {broadcast: 500pps}}
  guest: {kind: namespace, bridge: br-hv1, interfaces: {eth0: {network: db, ip: 10.2.0.11/24}}}
  public: {kind: namespace, bridge: br-hv1, interfaces: {eth0: {network: db, ip: 10.2.0.13/24, acls: web}}}
  neighbour:
    kind: namespace
    bridge: br-hv2
    interfaces: {eth0: {network: db, ip: 10.2.0.12/24, allowed: [{ip: 10.2.0.99, mac: "00:00:5e:00:01:07"}]}}
  desk: {kind: namespace, bridge: br-hv2, interfaces: {eth0: {network: office, ip: 10.5.0.11/24}}}
  local: {kind: namespace, bridge: br-hv3, interfaces: {eth0: {network: db, ip: 10.2.0.14/24, acls: web}}}
acls:
  web: [{direction: in, action: allow, protocol: tcp, ports: [80]}]
"""
HOSTS = {"guest": "hv1", "public": "hv1", "neighbour": "hv2", "desk": "hv2", "local": "hv3"}
UPLINKS = ["rack-br-hv1", "rack-br-hv2", "rack-br-hv3"]
POOL = "198.51.100.10"


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with NatSite(tmp_path_factory.mktemp("site"), TOPOLOGY, ("hv3", "hv2", "hv1")).running() as lab:
        lab.wait_for_active("hv3")
        lab.connect_router()
        yield lab


def namespace(site, node):
    if node == "router":
        return site.site.namespace(node)
    return site.machine(HOSTS[node]).path(f"/run/netns/{node}")


@contextmanager
def real_connection(site, sender, address, port, receiver, inside_port):
    """Yield the source address that the receiver sees."""
    with (
        listen(namespace(site, receiver), "", inside_port) as server,
        connect(namespace(site, sender), address, port, scaled(10)),
        server.accept()[0] as accepted,
    ):
        yield accepted.getpeername()[0]


def trace(site, source, *arguments, code=0):
    if source in UPLINKS:
        arguments += "--packet", f"ip_src={SERVER}"
    done = site.on("hv1", "vswitchctl", "trace", source, *arguments, "--json")
    assert done.returncode == code, done.stdout + done.stderr
    return json.loads(done.stdout)


def translations(view):
    return [(stage["host"], stage["after"]) for stage in view["forth"]["stages"] if stage["kind"] == "nat"]


@pytest.mark.parametrize(("sender", "host"), [("guest", "hv3"), ("desk", "hv3"), ("public", "hv1")])
def test_an_outbound_packet_has_the_source_that_the_server_sees(site, sender, host):
    with real_connection(site, sender, SERVER, 80, "router", 80) as seen:
        view = trace(site, sender, SERVER, "--tcp", "80")
    assert translations(view) == [(host, seen)]
    assert view["forth"]["reached"] == [f"rack-br-{host}"]
    assert (view["back"]["bridge"], view["back"]["reached"]) == (f"br-{host}", [f"{sender}:eth0"])


@pytest.mark.parametrize("sender", ["desk", "guest", *UPLINKS])
@pytest.mark.parametrize(
    ("address", "port", "receiver", "last_translation"),
    [(FLOATING, 80, "public", ("hv1", "10.2.0.13")), (POOL, 7007, "neighbour", ("hv3", "10.2.0.12:80"))],
    ids=["floating IP", "port forward"],
)
def test_a_packet_to_a_nat_address_and_its_reply_arrive(
    site, sender, address, port, receiver, last_translation
):
    is_outside = sender in UPLINKS
    with real_connection(site, "router" if is_outside else sender, address, port, receiver, 80) as seen:
        view = trace(site, sender, address, "--tcp", str(port))
    source_translations = [] if is_outside else [("hv3", seen)]
    assert translations(view) == [*source_translations, last_translation]
    assert view["forth"]["reached"] == [f"{receiver}:eth0"]
    assert view["sentence"].endswith("would carry a reply")
    assert not any("echo request" in stage["text"] for stage in view["forth"]["stages"])


@pytest.mark.parametrize("sender", ["desk", "rack-br-hv2"])
@pytest.mark.parametrize(
    ("address", "reason"), [(FLOATING, "blocked by the ACLs of public"), (POOL, "no port forward")]
)
def test_a_closed_port_is_explained_by_the_host_that_drops_it(site, sender, address, reason):
    real_sender = "router" if sender in UPLINKS else sender
    with listen(namespace(site, "public"), "", 81), pytest.raises(TimeoutError):
        connect(namespace(site, real_sender), address, 81, 0.5)
    sentence = trace(site, sender, address, "--tcp", "81", code=2)["sentence"]
    assert reason in sentence and "no route" not in sentence


@pytest.mark.parametrize("sender", ["desk", "rack-br-hv1", "rack-br-hv3"])
def test_the_active_host_answers_a_ping_of_the_pool(site, sender):
    assert site.site.pings("router", POOL)
    assert site.succeeds("hv2", "ip", "netns", "exec", "desk", "ping", "-c1", "-W2", POOL)
    view = trace(site, sender, POOL)
    assert view["forth"]["verdict"] == "answered", view["sentence"]


@pytest.mark.parametrize("sender", ["local", "guest", "public"])
def test_a_router_answers_the_pings_for_its_own_nat_address_on_every_host(site, sender):
    assert site.succeeds(HOSTS[sender], "ip", "netns", "exec", sender, "ping", "-c1", "-W2", POOL)
    view = trace(site, sender, POOL)
    assert view["forth"]["verdict"] == "answered", view["sentence"]


def test_a_frame_from_the_lan_enters_at_the_host_of_its_destination(site):
    site.site.machine("printer", 102, "10.2.0.200/24")
    until(lambda: site.site.pings("printer", "10.2.0.11"), "the machine on the LAN reaches the guest")
    output = site.run("hv1", "vswitchctl", "trace", "rack-br-hv2", "guest", "--packet", "ip_src=10.2.0.200")
    assert (
        "the network delivers the packet from rack-br-hv1 to the port of guest:eth0, and would carry a reply"
        in output
    )


def test_the_holder_of_a_virtual_mac_on_another_host_is_unknown(site):
    view = trace(site, "guest", "neighbour", "--packet", "dl_dst=00:00:5e:00:01:07", code=1)
    assert view["forth"]["verdict"] == "unknown"


def test_outside_means_the_internet_even_if_a_network_has_that_name(site):
    with real_connection(site, "router", FLOATING, 80, "public", 80):
        view = trace(site, "outside", FLOATING, "--tcp", "80")
    assert view["forth"]["reached"] == ["public:eth0"]


@pytest.mark.parametrize("name", ["rack", "db"])
def test_a_lan_or_a_network_as_the_source_leads_to_its_uplinks(site, name):
    error = site.on("hv1", "vswitchctl", "trace", name, FLOATING).stderr
    assert all(uplink in error for uplink in UPLINKS), error


def test_the_trace_follows_the_gateway_to_the_next_host(site):
    site.ok("fail", "daemon", "hv3")
    assert site.nat_works()
    done = site.on("hv1", "vswitchctl", "trace", "guest", SERVER)
    assert done.returncode == 1 and "host 'hv3' does not reply" in done.stderr, done
    site.ok("fail", "host", "hv3")
    until(lambda: site.is_active("hv2") and site.nat_works(), "hv2 translates", scaled(40))
    with real_connection(site, "guest", SERVER, 80, "router", 80) as seen:
        assert translations(trace(site, "guest", SERVER, "--tcp", "80")) == [("hv2", seen)]
