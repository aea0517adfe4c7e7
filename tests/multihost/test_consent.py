"""A write learns of a harm that only another host can see, also while a cluster is being upgraded."""

from pathlib import Path

import pytest

from tests.support.api.rest import rest
from tests.support.lab.labs import Lab
from tests.support.lab.releases import installed
from tests.support.lab.site import Site
from tests.support.releases import PREVIOUS_RELEASE
from tests.support.waiting import until
from vswitchctl.lab.lab import API_SOCKET

SITE = """\
name: site
hosts: [hv1, hv2]
networks:
  office: {subnets: 10.5.0.0/24, gateway: 10.5.0.1}
  mgmt: {subnets: 10.1.0.0/24}
routers: {edge: {networks: office}}
acls: {closed: [{direction: in, action: deny}]}
nodes:
  br-hv1: {kind: bridge, host: hv1}
  br-hv2: {kind: bridge, host: hv2}
  rack: {kind: lan, interface: eno2, trunk: {office: 105}, hosts: [hv1, hv2]}
"""
HOST_PORT = """\
  me: {kind: host-port, bridge: br-hv2, interfaces: {me0: {network: mgmt, ip: 10.1.0.2/24, acls: closed}}}
"""
NAS = "10.5.0.50"


def test_the_receiver_asks_the_hosts_at_risk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file = tmp_path / "site.yaml"
    file.write_text(SITE)
    monkeypatch.setenv("PYTHONPATH", str(installed(tmp_path, PREVIOUS_RELEASE.commit)))
    monkeypatch.setenv("PYTHONSAFEPATH", "1")
    with Lab(file).running() as lab:
        monkeypatch.undo()
        site = Site(lab)
        site.start()
        site.machine("nas", 105, f"{NAS}/24")

        def upgrade(host: str) -> None:
            lab.run(host, "vswitchctl", "restart")
            until(lambda: lab.in_sync("hv1") and lab.in_sync("hv2"), "the hosts are in sync")

        def apply(text: str, *options: str) -> None:
            file.write_text(text)
            lab.run("hv1", "vswitchctl", "apply", str(file), "--yes", *options)

        def harms_of_put(text: str) -> list[tuple[str, list[str]]]:
            with rest(lab.machine("hv1").path(API_SOCKET)) as http:
                reply = http.put(
                    "/topologies/site", content=text, headers={"content-type": "application/yaml"}
                )
            assert reply.status_code == 409, reply.json()["findings"]
            return [(harm["code"], harm["hosts"]) for harm in reply.json()["findings"]]

        upgrade("hv1")
        assert [host["version"] for host in lab.api("hv1", "/hosts")][1] == PREVIOUS_RELEASE.version
        lab.run("hv2", "sh", "-ec", "ip link add vpn up type bridge; ip route add 10.0.0.0/8 dev vpn")
        assert harms_of_put(SITE + HOST_PORT) == [("host-route-overlaps", ["hv2"])]
        apply(SITE + HOST_PORT, "--accept", "host-route-overlaps")
        apply(SITE + HOST_PORT + "  spare: {kind: bridge, host: hv1}\n")
        assert [code for code, _ in harms_of_put(SITE.replace("10.5.0.1}", f"{NAS}}}"))] == [
            "lan-address-in-use"
        ]

        upgrade("hv2")
        only_on_hv2 = SITE.replace("105}, hosts: [hv1, hv2]", "105}, hosts: [hv2]")
        apply(only_on_hv2)
        until(lambda: site.pings("nas", "10.5.0.1"), "hv2 answers for the gateway")
        assert harms_of_put(only_on_hv2.replace("10.5.0.1}", f"{NAS}}}")) == [("lan-address-in-use", ["hv2"])]
        apply(SITE)  # hv1 asks for the gateway's address, and our own gateway on hv2 answers.
