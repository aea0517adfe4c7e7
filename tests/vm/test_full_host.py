"""One more VM causes as many requests to libvirt and Open vSwitch on a full host as on an empty one."""

from collections import Counter
from functools import partial, reduce
from operator import and_
from pathlib import Path

from tests.support.lab.labs import Lab
from tests.support.lab.request_counts import count_logged_requests, log_requests
from tests.support.vms.domain import Nic
from tests.support.waiting import until

HOST = "hv1"
OTHER_VMS = 20
ROUNDS = 3

TOPOLOGY = """
name: full
hosts: {hv1: {address: 192.0.2.1/24}}
networks:
  pool: {subnets: 10.9.0.0/24, dhcp: true, libvirt: true, portgroups: {default: {acls: guest}}}
acls: {guest: [{direction: in, action: allow, protocol: icmp}]}
nodes: {br0: {kind: bridge}}
"""


def start(lab: Lab, number: int) -> None:
    """Define a VM without an operating system, and start it paused."""
    nic = Nic(f"52:54:00:bb:00:{number:02x}", kind="network", source="pool", offload=True)
    lab.machine(HOST).path("/run/vm.xml").write_text(
        f"<domain type='qemu'><name>vm{number}</name><memory unit='MiB'>16</memory>"
        "<os><type arch='x86_64' machine='pc'>hvm</type></os><devices>"
        f"<controller type='usb' model='none'/><memballoon model='none'/>{nic.xml()}</devices></domain>"
    )
    lab.run(HOST, "virsh", f"define /run/vm.xml; start --paused vm{number}")


def has_vm_ports(lab: Lab, count: int) -> bool:
    """Check the ports in a way that is not counted as a request."""
    events = Counter(
        event["kind"]
        for event in lab.api(HOST, "/events:latest?kind=port&limit=200")
        if "domain" in event["fields"]
    )
    return events["port.plugged"] - events["port.gone"] == count


def count_requests_for_one_vm(lab: Lab, others: int) -> Counter[str]:
    """Return the fewest requests in several rounds, which leaves out most of the periodic checks."""
    rounds = []
    for _ in range(ROUNDS):
        before = count_logged_requests(lab, HOST)
        start(lab, 0)
        until(partial(has_vm_ports, lab, others + 1), "the VM has a port")
        lab.run(HOST, "virsh", "destroy vm0; undefine vm0")
        until(partial(has_vm_ports, lab, others), "the port is gone")
        rounds.append(count_logged_requests(lab, HOST) - before)
    return reduce(and_, rounds)


def test_the_requests_for_one_more_vm_do_not_grow_with_the_vms_on_the_host(tmp_path: Path) -> None:
    file = tmp_path / "full.yaml"
    file.write_text(TOPOLOGY)
    with Lab(file).running("--libvirt") as lab:
        until(partial(lab.succeeds, HOST, "virsh", "net-info", "pool"), "libvirt has the network")
        log_requests(lab, HOST)
        start(lab, 1)  # The first VM also brings the DHCP service.
        until(partial(has_vm_ports, lab, 1), "the first VM has a port")
        few = count_requests_for_one_vm(lab, others=1)
        for number in range(2, OTHER_VMS + 2):
            start(lab, number)
        until(partial(has_vm_ports, lab, OTHER_VMS + 1), "all VMs have ports")
        many = count_requests_for_one_vm(lab, others=OTHER_VMS + 1)
    print(f"beside one VM: {dict(few)}, beside {OTHER_VMS + 1}: {dict(many)}")
    assert few["libvirt"] and few["OpenFlow"]
    # The number of passes varies a little, whereas one request for each VM would add `OTHER_VMS`.
    assert max((many - few).values(), default=0) < OTHER_VMS
