"""`doctor` judges the tunnels of a host in the same way whether its daemon runs or not."""

import json
from socket import IPPROTO_UDP

from tests.support.lab.labs import Lab
from tests.support.lab.switch_ports import drop_ip_protocol, on_switch
from tests.support.paths import TOPOLOGIES
from tests.support.waiting import until

PORT_OF_HV3 = "link3"


def tunnel_results(lab):
    views = json.loads(lab.on("hv1", "vswitchctl", "doctor", "--host", ".", "--json").stdout)
    return [(view["level"], view["found"]) for view in views if view["check"] == "tunnels"]


def test_a_small_mtu_and_a_dead_tunnel_are_found():
    with Lab(TOPOLOGIES / "three-hosts.yaml").running() as lab:
        until(lambda: tunnel_results(lab) == [("ok", "2 working")], "both tunnels work")
        lab.ok("fail", "daemon", "hv1")
        assert "daemon is not available" in " ".join(lab.output("hv1", "vswitchctl", "doctor").split())
        until(lambda: tunnel_results(lab) == [("ok", "2 working")], "they work without the daemon")

        on_switch(lab, "ip", "link", "set", PORT_OF_HV3, "mtu", "1400")
        ((level, reason),) = tunnel_results(lab)
        assert level == "error" and "hv3" in reason and "1400" in reason

        drop_ip_protocol(lab, PORT_OF_HV3, IPPROTO_UDP)
        dead = "the tunnel from host hv1 to host hv3 is down"
        until(lambda: any(dead in reason for _, reason in tunnel_results(lab)), "the tunnel is dead")
