"""Clients are not led to an IPv6 address that a running guest lacks, and find it once the guest has it."""

from tests.support.vms.adoption import address_of
from tests.support.vms.hypervisor import Hypervisor, HypervisorStack, Nic
from tests.support.waiting import until

MAC = "52:54:00:aa:00:01"
IPV4, IPV6, PRIVATE = "10.1.0.9", "fd00:1::9", "fd00:1::a1b2:c3d4:e5f6:789a"
SITE = f"""\
name: site
networks:
  vms:
    subnets: [10.1.0.0/24, "fd00:1::/64"]
    gateway: [10.1.0.1, "fd00:1::1"]
    dhcp: {{records: {{alias: plain}}}}
routers:
  edge: {{networks: [vms]}}
nodes:
  br0: {{kind: bridge}}
  client: {{kind: namespace, bridge: br0, interfaces: {{eth0: {{network: vms, ip: auto}}}}}}
  plain:
    kind: vm
    domain: plain
    bridge: br0
    interfaces: {{"{MAC}": {{network: vms, ip: [{IPV4}/24, "{IPV6}/64"]}}}}
"""


def in_client(host: Hypervisor, script: str) -> str:
    return host.run("ip", "netns", "exec", "client", "sh", "-c", f"{script}; true")


def published(host: Hypervisor) -> list[set[str]]:
    """Return the guest's addresses that its own name and its alias resolve to."""
    answers = (
        in_client(host, f"busybox nslookup {name}.vms.internal 10.1.0.1") for name in ("plain", "alias")
    )
    return [{IPV4, IPV6}.intersection(answer.split()) for answer in answers]


def is_resolved_on_link(host: Hypervisor) -> bool:
    return MAC in in_client(host, f"ip neighbour flush all; ping -c1 -W1 {IPV6}; ip neighbour show {IPV6}")


def test_an_address_is_withheld_only_while_the_guest_is_known_to_lack_it(
    host: Hypervisor, stack: HypervisorStack
) -> None:
    both = [{IPV4, IPV6}] * 2
    stack.apply_text(SITE)
    until(lambda: published(host) == both, "a stopped VM has its records")

    host.define("plain", Nic(MAC, "dhcp"))
    guest = host.start("plain")
    guest.wait_for(" is ready")
    until(lambda: address_of(guest) == IPV4, "the guest has its lease")
    until(lambda: published(host) == [{IPV4}] * 2, "the AAAA records are withheld")
    until(lambda: not is_resolved_on_link(host), "nobody answers for the address")

    def says(text: str, *command: str) -> bool:
        return text in " ".join(stack.call(*command).stdout.split())

    until(lambda: says("only with a link-local one", "status"), "status names the guest's address")
    guest.run(f"ip address add {PRIVATE}/64 dev eth0")
    kind = f"private SLAAC (temporary or stable-privacy) address {PRIVATE}"
    until(lambda: says(kind, "status"), "status names the kind of address")
    assert says(kind, "trace", "client", "plain", "--ip", "6", "--tcp", "80", "--send")

    guest.run(f"ip address add {IPV6}/64 dev eth0")
    until(lambda: published(host) == both, "the records return")
    assert is_resolved_on_link(host)

    guest.run(f"ip address del {IPV6}/64 dev eth0")
    host.virsh("suspend", "plain")
    until(lambda: published(host) == both, "a paused VM has its records")
    host.virsh("resume", "plain")
    until(lambda: published(host) == [{IPV4}] * 2, "the records are withheld again")
    host.virsh("destroy", "plain")
    until(lambda: published(host) == both, "a stopped VM has its records again")
