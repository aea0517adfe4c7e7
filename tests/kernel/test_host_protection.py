"""No endpoint reaches the host's IP stack on the kernel datapath, whose ports must not have a tc filter."""

import json

from tests.support.commands import run
from tests.support.scenarios.host_protection import (
    TOPOLOGY,
    apply_topology,
    filtered_devices,
    reaching_the_host,
)
from tests.support.traffic.pings import until_pinged
from tests.support.waiting import until


def kernel_ports():
    return {
        link["ifname"] for link in json.loads(run("ip", "-j", "link")) if link.get("master") == "ovs-system"
    }


def test_no_frame_reaches_the_host_while_the_switch_runs_or_is_stopped(stack, tmp_path):
    apply_topology(stack, tmp_path)
    assert reaching_the_host() == set()
    assert kernel_ports() and kernel_ports().isdisjoint(filtered_devices())
    stack.cli("verify", "guarded")

    stack.cli("down")
    assert not kernel_ports()
    assert reaching_the_host(switch_forwards=False) == set()

    stack.cli("up")
    until_pinged("red1", "10.1.0.2", "the ports forward again")
    until(lambda: kernel_ports().isdisjoint(filtered_devices()), "no port has a filter")


def test_the_filters_follow_a_bridge_to_the_other_datapath(stack, tmp_path):
    in_userspace = TOPOLOGY.replace("br-a: {kind: bridge}", "br-a: {kind: bridge, datapath: netdev}")
    for text in (TOPOLOGY, in_userspace, TOPOLOGY):
        apply_topology(stack, tmp_path, text)
        assert reaching_the_host() == set()
        assert kernel_ports().isdisjoint(filtered_devices())
