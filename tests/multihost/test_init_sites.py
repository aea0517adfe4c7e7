"""The site templates of init work unedited in a lab, and init proposes the hosts of the lab's cluster."""

from pathlib import Path

import pytest

from tests.support.api.command_line import CommandLine
from tests.support.lab.labs import Lab
from tests.support.lab.site import Site
from tests.support.waiting import until
from vswitchctl.topology.load import load_text

OPTIONS = {
    "trunk": "--hosts hv1,hv2",
    "overlay": "--hosts hv1=192.0.2.1/24,hv2=192.0.2.2/24 --underlay eth1",
}

NAMESPACE = """\
kind: namespace
tenant: main
interfaces: {{eth0: {{network: {network}, ip: auto, acls: {network}}}}}
links: [{{ends: ["{network}1:eth0", br-{host}]}}]
"""


@pytest.mark.parametrize("template", OPTIONS)
def test_a_site_template_connects_its_hosts_and_the_outside(template: str, tmp_path: Path) -> None:
    cli = CommandLine(tmp_path / "api.sock", tmp_path)
    options = f"--template {template} {OPTIONS[template]} --interface eno9 --outside-address 203.0.113.10/24"
    assert cli.run("init", "site.yaml", *options.split()).code == 0
    with Lab(tmp_path / "site.yaml").running() as lab:
        site = Site(lab)
        if template == "trunk":
            site.start()
            site.machine("router", 100, "203.0.113.1/24")
        else:
            site.run("ip", "address", "add", "203.0.113.1/24", "dev", "switch0")
        for network, host in (("web", "hv1"), ("db", "hv2")):
            node = tmp_path / f"{network}.yaml"
            node.write_text(NAMESPACE.format(network=network, host=host))
            lab.run("hv1", "vswitchctl", "node", "set", "site", f"{network}1", str(node))
        nodes = lab.api("hv1", "/topologies/site")["document"]["nodes"]
        db_address = nodes["db1"]["interfaces"]["eth0"]["ip"][0].partition("/")[0]

        def wait_for_ping(host: str, namespace: str, address: str) -> None:
            ping = ("ip", "netns", "exec", namespace, "ping", "-c1", "-W1", address)
            until(lambda: lab.succeeds(host, *ping), f"{namespace} reaches {address}")

        wait_for_ping("hv1", "web1", db_address)
        wait_for_ping("hv1", "web1", "203.0.113.1")
        wait_for_ping("hv2", "db1", "203.0.113.1")

        proposed = lab.run("hv2", "vswitchctl", "init", "-", "--template", template)
        assert list(load_text(proposed, "yaml").require().hosts) == ["hv1", "hv2"]


@pytest.mark.both_datapaths
def test_an_overlay_is_encrypted_if_the_hosts_of_the_cluster_can(datapath: str, tmp_path: Path) -> None:
    options = f"--template overlay {OPTIONS['overlay']}".split()
    assert CommandLine(tmp_path / "api.sock", tmp_path).run("init", "site.yaml", *options).code == 0
    with Lab(tmp_path / "site.yaml").running() as lab:
        text = lab.run("hv1", "vswitchctl", "init", "-", "--name", "site", *options)
        assert (load_text(text, "yaml").require().nodes["fabric"].encryption == "wireguard") == (
            datapath == "system"
        )
        lab.run("hv1", "sh", "-c", 'printf %s "$1" | vswitchctl apply - --yes', "sh", text)
        until(
            lambda: {part["health"] for part in lab.api("hv1", "/health?kind=tunnel")} == {"ok"},
            "the tunnels work",
        )
        assert lab.succeeds("hv2", "ip", "link", "show", "vswitchctl-wg") == (datapath == "system")
