"""trace, trace --live and verify on a site of three hosts, also while one host does not work."""

import json
import time
from contextlib import contextmanager

import networkx as nx
import pytest

from tests.support.lab.labs import Lab
from tests.support.paths import TOPOLOGIES
from tests.support.scenarios.random_flows import topology
from tests.support.trace_output import stage_lines
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

FAILURE_TIMEOUT = scaled(15.0)
"""A command must fail sooner than a request to a frozen ovs-vswitchd would time out, which is 30 seconds."""


@pytest.fixture(scope="module")
def site():
    with Lab(TOPOLOGIES / "site.yaml").running() as lab:
        until(lambda: pings(lab, "10.2.0.13"), "web-1 reaches db-3")
        yield lab


def pings(lab, address):
    return lab.succeeds("hv1", "ip", "netns", "exec", "web-1", "ping", "-c", "1", "-W", "1", address)


def fails_quickly(lab, host, *arguments, code=1):
    began = time.monotonic()
    done = lab.on(host, "vswitchctl", *arguments)
    assert done.returncode == code, done
    assert time.monotonic() - began < FAILURE_TIMEOUT, done
    return done


@contextmanager
def frozen_switch(lab, host):
    pid = lab.run(host, "pidof", "ovs-vswitchd").strip()
    lab.run(host, "sh", "-c", f"kill -STOP {pid}")
    try:
        yield
    finally:
        lab.run(host, "sh", "-c", f"kill -CONT {pid}")
        until(lambda: lab.succeeds("hv1", "vswitchctl", "trace", "web-1", "db-3"), "the switch works again")


@pytest.mark.parametrize("asked_host", ["hv1", "hv2"])
def test_the_stages_name_the_vlan_of_the_trunk_and_both_hosts(site, asked_host):
    stages = stage_lines(site.run(asked_host, "vswitchctl", "trace", "web-1", "db-3"))
    labels = ["source", "outbound ACL", "router", "VLAN", "inbound ACL", "destination", "reply"]
    assert [label for label, _ in stages] == labels
    assert stages[3][1] == (
        "the packet leaves bridge br-hv1 of host hv1, crosses LAN rack and arrives at bridge br-hv3 of "
        "host hv3 (VLAN 102)"
    )
    assert stages[5][1] == "db-3:eth0 in network db on bridge br-hv3 of host hv3 receives the packet"


def test_a_trace_names_the_line_of_an_app_on_another_host(site):
    address = "tcp:127.0.0.1:6653"
    document = json.dumps(topology(nx.path_graph(2), address))
    command = "timeout", "120", "vswitchctl", "app", "run", "ryu.app.simple_switch_13", "--listen", address
    site.run("hv2", "sh", "-c", 'echo "$0" >/run/sdn.yaml && vswitchctl apply /run/sdn.yaml --yes', document)
    with site.process("hv2", *command) as app:
        try:
            until(
                lambda: site.succeeds("hv2", "vswitchctl", "exec", "h0", "ping", "-c2", "-i0.2", "-W1", "h1"),
                "h0 reaches h1",
            )
            # Only hv2 can read the neighbour cache of h0, so hv1 has to follow the ARP request.
            done = site.on("hv1", "vswitchctl", "trace", "h0", "h1")
            assert done.returncode == 1, done
            assert "send to the controller (supplied/simple_switch_13.py:" in done.stdout
            assert "trace again with --host hv2" in done.stdout
            assert "out by h1:eth0 (supplied/simple_switch_13.py:" in site.run(
                "hv1", "vswitchctl", "trace", "h0", "h1", "--host", "hv2"
            )
        finally:
            app.terminate()
            site.run("hv2", "vswitchctl", "destroy", "sdn", "--yes")


@pytest.mark.parametrize("source", [("db-3",), ()], ids=["of an endpoint", "of all endpoints"])
def test_a_live_trace_shows_the_drops_of_another_host(site, source):
    inside = "ip", "netns", "exec", "db-3"
    site.run("hv3", *inside, "ip", "address", "replace", "10.2.0.66/32", "dev", "eth0")
    ping = "ping", "-q", "-i", "0.2", "-c", "300", "-I", "10.2.0.66", "10.2.0.77"
    with site.process("hv3", *inside, *ping) as sender:
        try:
            options = "--packet", "arp,arp_spa=10.2.0.66", "--count", "1", "--timeout", "50", "--json"
            done = site.on("hv1", "vswitchctl", "trace", "--live", *source, *options)
        finally:
            sender.terminate()
    site.run("hv3", *inside, "ip", "address", "delete", "10.2.0.66/32", "dev", "eth0")
    assert done.returncode == 2, done
    drop = json.loads(done.stdout)
    assert (drop["host"], drop["entered"]) == ("hv3", "db-3:eth0")


def test_a_live_trace_of_an_unknown_endpoint_is_an_error(site):
    assert "endpoint 'db-9' does not exist" in fails_quickly(site, "hv1", "trace", "--live", "db-9").stderr


def test_a_probe_sends_packets_from_the_namespaces_of_its_host(site):
    probe = json.loads(site.run("hv1", "vswitchctl", "verify", "site", "--probe", "--json"))["probe"]
    assert probe["answered"] >= 7, "web-1 pings three endpoints by IPv4 and IPv6, and lab-1 pings one"
    assert "run the command on host hv2 or hv3" in probe["unasked"][-1]


@pytest.mark.parametrize("asked_host", ["hv1", "hv3"])
def test_a_frozen_switch_fails_only_the_paths_through_it(site, asked_host):
    with frozen_switch(site, "hv3"):
        cause = "ovs-vswitchd is stopped on host hv3"
        assert cause in fails_quickly(site, asked_host, "trace", "web-1", "db-3").stderr
        view = json.loads(fails_quickly(site, asked_host, "verify", "site", "--json").stdout)
        (blocked,) = view["blocked"]
        assert cause in blocked["fault"]["reason"]
        assert len(blocked["pairs"]) == 10 and all("-3:" in "".join(pair) for pair in blocked["pairs"])
        site.run(asked_host, "vswitchctl", "trace", "web-1", "db-2")
        site.run(asked_host, "vswitchctl", "verify", "site", "--from", "web-1", "--to", "db-2")


def test_an_uplink_without_carrier_stops_the_trace_in_both_directions(site):
    site.ok("fail", "uplink", "hv3")
    try:
        until(lambda: not site.succeeds("hv1", "vswitchctl", "trace", "web-1", "db-3"), "the trace fails")
        assert not pings(site, "10.2.0.13")
        for pair in (("web-1", "db-3"), ("db-3", "web-1")):
            view = json.loads(fails_quickly(site, "hv1", "trace", *pair, "--json", code=2).stdout)
            assert (view["forth"]["fault"]["kind"], view["forth"]["fault"]["host"]) == ("uplink", "hv3")
            assert "delivers" not in view["sentence"] and view["forth"]["reached"] == []
            assert [stage["kind"] for stage in view["forth"]["stages"][-2:]] == ["vlan", "fault"]
            assert {hop["bridge"] for hop in view["forth"]["hops"]} == {f"br-hv{pair[0][-1]}"}
        view = json.loads(fails_quickly(site, "hv1", "verify", "site", "--json").stdout)
        (blocked,) = view["blocked"]
        assert len(blocked["pairs"]) == 8 and view["differences"] == []
        site.run("hv1", "vswitchctl", "trace", "web-3", "db-3")
    finally:
        site.ok("heal")
    until(lambda: site.succeeds("hv1", "vswitchctl", "verify", "site"), "the uplink works again")


def test_a_host_that_is_off_fails_only_the_paths_through_it(site):
    site.ok("fail", "host", "hv3")
    assert "host 'hv3' does not reply" in fails_quickly(site, "hv1", "trace", "web-1", "db-3").stderr
    site.run("hv1", "vswitchctl", "trace", "web-1", "db-2")
    done = site.on("hv1", "vswitchctl", "verify", "site", "--probe")
    assert done.returncode == 1 and "This blocks 10 pairs" in done.stderr, done
    assert "web-1:eth0 → db-3:eth0, icmp (IPv4)" in done.stderr and "no endpoint replies" in done.stderr
