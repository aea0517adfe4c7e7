"""Assertions that were decided without any VM are true for the real VMs that join afterwards."""

from contextlib import ExitStack, closing
from itertools import permutations
from pathlib import Path

import yaml

from tests.support.assertions.brute_force import Actor, BruteForce, Service, covers
from tests.support.assertions.generator import Generator
from tests.support.samples.asserted_shop import SHOP, WITHOUT_ASSERTIONS, edited
from tests.support.soak.sockets import listening_socket
from tests.support.vms.hypervisor import Hypervisor, HypervisorStack, Nic
from tests.support.vms.nics import nics
from tests.support.waiting import until
from vswitchctl.reachability.check import decide_assertions
from vswitchctl.topology.load import load_text

VMS = {"vm1": ("web", "other", "52:54:00:aa:00:01"), "stranger": ("db", "default", "52:54:00:aa:00:02")}
SERVICES = (Service("tcp", 80), Service("icmp", "request"))
SEEDS = range(4)


def asserted_document(seed: int) -> dict:
    """Return a random document with those of many random assertions that hold."""
    generator = Generator(seed, has_extras=False)
    document = generator.document()
    drawn = {kind: [generator.assertion() for _ in range(60)] for kind in ("never", "always")}
    document["expect"] = {kind: [] for kind in drawn}
    topology = load_text(yaml.safe_dump(document | {"expect": drawn})).require()
    for placed, outcome in decide_assertions(topology).items():
        if outcome.status == "holds":
            document["expect"][placed.kind].append(drawn[placed.kind][placed.position])
    return document


def without_policy(data):
    if not isinstance(data, dict):
        return data
    return {
        key: without_policy(value) for key, value in data.items() if key not in ("acls", "audit", "expect")
    }


def join(host: Hypervisor, stack: HypervisorStack, name: str, network: str, group: str, mac: str):
    """Boot a VM with the address that vswitchctl assigns to it. Return its console and that address."""
    host.define(name, Nic(mac, kind="network", source=network, portgroup=group))
    console = host.boot(name)
    return console, configure(stack, console, name, mac)


def configure(stack: HypervisorStack, console, name: str, mac: str) -> str:
    """Give a guest the address that its NIC has now, and return that address."""
    (address,) = until(lambda: nics(stack, name).get(mac, {}).get("addresses"), "the VM has an address")
    gateway = address.rpartition(".")[0] + ".1"
    assert console.succeeds(
        f"ip link set eth0 up; ip -4 addr flush eth0; ip addr add {address} dev eth0; "
        f"ip route add default via {gateway}"
    )
    return address.partition("/")[0]


def test_random_assertions_hold_for_the_vms_that_join(host: Hypervisor, stack: HypervisorStack) -> None:
    stack.apply_text(yaml.safe_dump(asserted_document(SEEDS[0])))
    consoles, checked = {}, {"never": 0, "always": 0}

    def works(sender: Actor, receiver: Actor, service: Service) -> bool:
        address = receiver.addresses[0]
        command = f"nc -w1 {address} 80 -e true" if service.protocol == "tcp" else f"ping -c1 -W1 {address}"
        if sender.is_joined:
            return consoles[sender.node].run(command)[0] == 0
        return host.succeeds("ip", "netns", "exec", sender.node, "busybox", *command.split())

    with ExitStack() as cleanup:
        for name, (network, group, mac) in VMS.items():
            consoles[name], _ = join(host, stack, name, network, group, mac)
            cleanup.enter_context(closing(consoles[name]))
        for name in ("w2", "w3", "d2"):
            cleanup.enter_context(
                listening_socket(Path(f"/proc/{host.machine.pid}/root/run/netns/{name}"), 80)
            )
        for seed in SEEDS:
            document = asserted_document(seed)
            # Going straight from one random policy to the next could leave a direction without rules.
            stack.apply_text(yaml.safe_dump(without_policy(document)))
            stack.apply_text(yaml.safe_dump(document))
            vms = []
            for name, (network, group, mac) in VMS.items():  # A document may assign another address.
                address = configure(stack, consoles[name], name, mac)
                names = [{"portgroup": f"{network}/{group}"}, {"interface": f"{network}/{name}"}]
                vms.append(Actor(name, network, names, [address], is_joined=True))
            model = BruteForce(document)
            declared = [actor for actor in model.actors if not actor.is_joined]
            pairs = [pair for pair in permutations((*vms, *declared), 2) if pair[0] in vms or pair[1] in vms]
            for sender, receiver, service in ((*pair, service) for pair in pairs for service in SERVICES):
                for kind, assertions in document["expect"].items():
                    if any(_is_about(model, one, sender, receiver, service) for one in assertions):
                        case, checked[kind] = (sender, receiver, service), checked[kind] + 1
                        if kind == "always":
                            until(lambda case=case: works(*case), f"seed {seed}: {case} works")
                        else:
                            assert not works(*case), f"seed {seed}: {case} works"
    assert min(checked.values()) >= 10, checked


def _is_about(model: BruteForce, keys: dict, sender: Actor, receiver: Actor, service: Service) -> bool:
    ends = (keys["from"], sender), (keys["to"], receiver)
    return (
        all(model.selects(selector, actor, actor.addresses[0]) for selector, actor in ends)
        and covers(keys, service, 4)
        and not any(covers(exception, service, 4) for exception in keys.get("except", ()))
    )


def test_the_example_with_a_future_vm_passes_once_that_vm_joins(
    host: Hypervisor, stack: HypervisorStack
) -> None:
    changes = (
        ("libvirt: true", "libvirt: true, range: 10.1.0.77"),
        ("  db:\n", "  db:\n    - {direction: in, action: allow, protocol: icmp, from: 10.1.0.64/26}\n"),
    )
    file = host.directory / "refused.yaml"
    file.write_text(edited(*changes, text=SHOP))
    error = stack.call("apply", str(file), "--yes").stderr
    assert "a VM in port group web/default reaches db1:eth0 with ping from 10.1.0.77 to 10.2.0.9" in error
    stack.apply_text(edited(*changes, text=WITHOUT_ASSERTIONS))
    console, address = join(host, stack, "vm1", "web", "default", VMS["vm1"][2])
    with closing(console):
        assert address == "10.1.0.77" and console.succeeds("ping -c1 -W30 10.2.0.9")
