"""A guest that knows nothing of its network gets all of it by DHCP, and is filtered by its ACL."""

import pytest

from tests.support.vms.hypervisor import Hypervisor, HypervisorStack, Nic
from tests.support.waiting import until

pytestmark = [pytest.mark.ci, pytest.mark.both_datapaths]

MAC = "52:54:00:aa:00:01"

TOPOLOGY = """
name: site
tenants: {shop: {}}
networks:
  web:
    tenant: shop
    subnets: [10.1.0.0/24]
    gateway: 10.1.0.1
    mtu: 1450
    dhcp: true
    libvirt: true
    portgroups: {default: {}, closed: {acls: closed}}
routers: {edge: {tenant: shop, networks: [web]}}
nodes:
  br0: {kind: bridge}
  ns1: {kind: namespace, tenant: shop, interfaces: {eth0: {network: web, ip: 10.1.0.9/24}}}
links: [{ends: ["ns1:eth0", br0]}]
acls: {closed: [{direction: in, action: deny}, {direction: out, action: deny}]}
"""
ONLY_HTTP = TOPOLOGY.replace(
    "{direction: in, action: deny}", "{direction: in, action: allow, protocol: tcp, ports: 80}"
)


def test_a_new_guest_has_its_address_and_names_under_the_strictest_acl(
    host: Hypervisor, stack: HypervisorStack, datapath: str
) -> None:
    stack.apply_text(TOPOLOGY)
    assert stack.vsctl("get", "Bridge", "br0", "datapath_type") == datapath
    host.define("new1", Nic(MAC, "dhcp", kind="network", source="web", offload=True, portgroup="closed"))
    guest = host.boot("new1")
    until(lambda: guest.succeeds("grep -q nameserver /etc/resolv.conf"), "a lease")
    interfaces = stack.get("/topologies/site")["document"]["nodes"]["new1"]["interfaces"]
    (address,) = interfaces[MAC]["ip"]
    _, said = guest.run("ip address show dev eth0; ip route; cat /etc/resolv.conf")
    for part in (address, "mtu 1450", "default via 10.1.0.1", "search web.internal", "nameserver 10.1.0.1"):
        assert part in said
    assert "10.1.0.9" in guest.run("nslookup ns1.web.internal")[1]
    answer = host.run("ip", "netns", "exec", "ns1", "busybox", "nslookup", "new1.web.internal", "10.1.0.1")
    ip = address.partition("/")[0]
    assert ip in answer
    assert host.is_dropped(ip, 80)

    stack.apply_text(ONLY_HTTP)
    assert host.download(f"http://{ip}/") == "new1\n"
    # The guest offloads the checksums and the segmentation of this long reply to the host.
    assert host.download(f"http://{ip}/zeros", "--range", "0-499999") == "\0" * 500_000
    assert host.is_dropped(ip, 7), "the guest listens on this port too"
