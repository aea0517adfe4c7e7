"""An endpoint does not reach another host's IP stack through an untagged LAN."""

import json

from tests.support.lab.labs import Lab
from tests.support.traffic.host_stack import listening
from tests.support.waiting import until

MAC = "02:00:00:00:01:01"

TOPOLOGY = f"""
name: flat
hosts: {{hv1: {{}}, hv2: {{}}}}
tenants: {{red: {{}}}}
networks:
  red: {{tenant: red, subnets: [10.1.0.0/24]}}
nodes:
  br-hv1: {{kind: bridge, host: hv1}}
  br-hv2: {{kind: bridge, host: hv2}}
  rack: {{kind: lan, interface: eno1, network: red}}
  red1:
    kind: namespace
    tenant: red
    interfaces: {{eth0: {{network: red, ip: 10.1.0.1/24, mac: "{MAC}"}}}}
  red2: {{kind: namespace, tenant: red, interfaces: {{eth0: {{network: red, ip: 10.1.0.2/24}}}}}}
links:
  - {{ends: [br-hv1, rack]}}
  - {{ends: [br-hv2, rack]}}
  - {{ends: ["red1:eth0", br-hv1]}}
  - {{ends: ["red2:eth0", br-hv2]}}
"""


def reaching_hv2(lab):
    ping = ("ip", "netns", "exec", "red1", "ping", "-c1", "-W1")
    with listening(lab.machine("hv2").pid) as received_from:
        lab.on("hv1", *ping, "-b", "10.1.0.255")
        until(lambda: lab.succeeds("hv1", *ping, "10.1.0.2"), "the endpoints reach each other")
        return received_from(MAC)


def test_an_uplink_is_filtered_unless_the_host_uses_it(tmp_path):
    file = tmp_path / "flat.yaml"
    file.write_text(TOPOLOGY)
    with Lab(file).running() as lab:
        assert reaching_hv2(lab) == set()
        verify = ("vswitchctl", "verify", "flat", "--json")
        assert json.loads(lab.run("hv1", *verify))["protections"] == {"checked": 4, "failed": []}

        # A missing protection on another host fails the verification.
        foreign = "dev eno1 ingress protocol all pref 1 handle 1 bpf"
        lab.run("hv2", "sh", "-c", f"tc filter add {foreign} da bytecode '1,6 0 0 0'")
        result = lab.on("hv1", *verify)
        failed = json.loads(result.stdout)["protections"]["failed"]
        assert (result.returncode, [(one["host"], one["name"]) for one in failed]) == (1, [("hv2", "eno1")])
        lab.run("hv2", "sh", "-c", f"tc filter del {foreign}")

        # A host that starts to use the device gets it back, and the product says what that means.
        lab.run("hv2", "ip", "address", "add", "192.0.2.77/32", "dev", "eno1")
        until(
            lambda: "clsact" not in lab.run("hv2", "tc", "qdisc", "show", "dev", "eno1"), "the filter is gone"
        )
        assert reaching_hv2(lab)
        assumed = [one["text"] for one in json.loads(lab.run("hv1", *verify))["assumptions"]]
        assert any(text.startswith("On host 'hv2', uplink") for text in assumed)
        assert "shared_with_host: true" in lab.output("hv2", "vswitchctl", "doctor")

        lab.run("hv1", "vswitchctl", "destroy", "flat", "--yes")
        assert "clsact" not in lab.run("hv1", "tc", "qdisc", "show")
