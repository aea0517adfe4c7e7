"""A firewall guest with 50 VLANs on one NIC: each has its network, its ACL and its own addresses."""

import re
from concurrent.futures import ThreadPoolExecutor

from tests.support.vms.hypervisor import Hypervisor, HypervisorStack, Nic
from tests.support.waiting import until

MAC = "52:54:00:aa:00:09"
VLANS = range(101, 151)
FIRST, SECOND, LAST = VLANS[0], VLANS[1], VLANS[-1]


def topology() -> str:
    """Network n101 has tag 101 on the NIC and another on links; of three there is a namespace, too."""
    networks = "".join(f"  n{tag}: {{tenant: red, subnets: 10.{tag}.0.0/24}}\n" for tag in VLANS)
    vlans = "".join(
        f'      "{MAC}.{tag}": {{network: n{tag}, ip: 10.{tag}.0.1/24{", acls: pings" * (tag == FIRST)}}}\n'
        for tag in VLANS
    )
    peers = "".join(
        f"  c{tag}: {{kind: namespace, tenant: red, interfaces: {{eth0: {{network: n{tag}, "
        f"ip: 10.{tag}.0.2/24}}}}}}\n"
        for tag in (FIRST, SECOND, LAST)
    )
    links = "".join(f'  - {{ends: ["c{tag}:eth0", br-a]}}\n' for tag in (FIRST, SECOND, LAST))
    return (
        f"name: t\ntenants: {{red: {{}}}}\nnetworks:\n{networks}nodes:\n  br-a: {{kind: bridge}}\n{peers}"
        f"  fw:\n    kind: vm\n    domain: fw\n    tenant: red\n    interfaces:\n{vlans}"
        f'links:\n  - {{ends: ["fw:{MAC}", br-a]}}\n{links}'
        "acls: {pings: [{direction: in, action: allow, protocol: icmp}, {direction: out, action: allow}]}\n"
    )


def reaches(host: Hypervisor, tag: int) -> bool:
    return host.succeeds("ip", "netns", "exec", f"c{tag}", "ping", "-c1", "-W1", f"10.{tag}.0.1")


def fetches(host: Hypervisor, tag: int, patience: int = 30) -> bool:
    probe = f"import socket; socket.create_connection(('10.{tag}.0.1', 80), {patience}).close()"
    return host.succeeds("ip", "netns", "exec", f"c{tag}", "python3", "-c", probe)


def capture_pings(host: Hypervisor, stack: HypervisorStack, *arguments: str) -> set[tuple[int, str]]:
    """Ping the VM in two VLANs, and return the VLAN and the ICMP type of each captured packet."""
    with ThreadPoolExecutor() as pool:
        capture = pool.submit(stack.cli, "capture", *arguments, "--count", "8", "--seconds", "60")
        until(lambda: reaches(host, FIRST) and reaches(host, SECOND) and capture.done(), "the capture ends")
    return {(int(tag), kind) for tag, kind in re.findall(r"IP 10\.(\d+).* echo (\w+)", capture.result())}


def test_each_vlan_of_a_nic_is_an_endpoint(host: Hypervisor, stack: HypervisorStack) -> None:
    host.define("fw", Nic(MAC))
    stack.apply_text(topology())
    assert stack.entity("t", f"interfaces/fw:{MAC}.{FIRST}")[0] == "pending"
    guest = host.boot("fw")
    guest.run("ip link set eth0 up")
    for tag in (FIRST, SECOND, LAST, 99):
        guest.run(f"ip link add link eth0 name eth0.{tag} type vlan id {tag}")
        guest.run(f"ip addr add 10.{tag}.0.1/24 dev eth0.{tag}; ip link set eth0.{tag} up")
    until(lambda: all(reaches(host, tag) for tag in (FIRST, SECOND, LAST)), "three of the VLANs answer")
    assert stack.in_sync("t")

    def working_interfaces() -> set[str]:
        return {view["name"] for view in stack.get("/health?kind=vm-interface") if view["health"] == "ok"}

    configured = {f"fw:{MAC}.{tag}" for tag in (FIRST, SECOND, LAST)}
    until(lambda: working_interfaces() == configured, "only the configured VLANs are reported as working")

    assert capture_pings(host, stack, f"fw:{MAC}.{SECOND}", "icmp") == {
        (SECOND, "request"),
        (SECOND, "reply"),
    }
    assert {tag for tag, _ in capture_pings(host, stack, "fw", "vlan and icmp")} == {FIRST, SECOND}

    # The first one's ACL allows pings alone, and the others have none.
    assert not fetches(host, FIRST, patience=3)
    assert fetches(host, SECOND)
    assert fetches(host, LAST)

    # What belongs to one VLAN cannot be sent from in another.
    guest.run(f"ip addr add 10.{SECOND}.0.77/24 dev eth0.{SECOND}")
    assert guest.succeeds(f"ping -c1 -W30 10.{SECOND}.0.2")
    assert not guest.succeeds(f"ping -c1 -W2 -I 10.{SECOND}.0.77 10.{SECOND}.0.2")

    said = stack.cli("trace", f"c{SECOND}", f"fw:{MAC}.{SECOND}")
    assert (
        f"the network delivers the packet from c{SECOND}:eth0 to the port of "
        f"fw:{MAC}.{SECOND}, and would carry a reply"
    ) in said

    host.virsh("destroy", "fw")
    until(lambda: len(stack.vsctl("list-ports", "br-a").split()) == 3, "only the namespaces have ports")
    guest.close()
    stack.nothing_leaked("br-a")
