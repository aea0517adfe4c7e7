"""The cluster's own traffic shares one NIC with the uplink, and the site survives a power cut."""

from pathlib import Path

from tests.support.lab.labs import Lab
from tests.support.waiting import until
from vswitchctl.intent.copies.saved_rows import RowFile
from vswitchctl.lab.lab import labs

HOSTS = ("hv1", "hv2", "hv3")

TOPOLOGY = """
name: one-nic
hosts: [hv1, hv2, hv3]
networks: {web: {subnets: 10.1.0.0/24}}
nodes:
  rack: {kind: lan, hosts: all, interface: eno1, trunk: {web: 101}}
  first: {kind: namespace, bridge: br-hv1, interfaces: {eth0: {network: web, ip: 10.1.0.1/24}}}
  second: {kind: namespace, bridge: br-hv1, interfaces: {eth0: {network: web, ip: 10.1.0.2/24}}}
  remote: {kind: namespace, bridge: br-hv2, interfaces: {eth0: {network: web, ip: 10.1.0.3/24}}}
"""
SHARED = TOPOLOGY.replace("interface: eno1", "interface: mgmt0, shared_with_host: true")


def boot(lab: Lab, name: str) -> None:
    """Boot one host. The command `lab heal` would boot all hosts."""
    running = next(candidate for candidate in labs() if candidate.name == lab.name)
    host = running.plan.host(name)
    running._power_on(running.plan, host, print)
    running._run(running.plan, host, ("vswitchctl", "up"), print)


def test_the_cluster_forms_again_through_a_restored_uplink(tmp_path: Path) -> None:
    lab = Lab(tmp_path / "one-nic.yaml")

    def apply(text: str) -> None:
        lab.file.write_text(text)
        lab.run("hv1", "vswitchctl", "apply", str(lab.file), "--yes")

    def wait_for_reply(address: str) -> None:
        ping = ("ip", "netns", "exec", "first", "ping", "-c1", "-W1", address)
        until(lambda: lab.succeeds("hv1", *ping), f"{address} replies")

    def is_shared() -> bool:
        return "inet " in lab.output("hv1", "ip", "address", "show", "mgmt0-host")

    lab.file.write_text(TOPOLOGY)
    with lab.running():
        apply(SHARED)
        wait_for_reply("10.1.0.3")
        saved = RowFile(lab.machine("hv1").directory / "var/lib/vswitchctl/intent.db.saved")
        until(lambda: is_shared() and "mgmt0" in str(saved.read()), "hv1 has saved the topology")
        for host in HOSTS:
            lab.ok("fail", "host", host)

        boot(lab, "hv1")
        wait_for_reply("10.1.0.2")
        until(is_shared, "the host's address is behind the bridge")
        assert not lab.succeeds("hv1", "vswitchctl", "db", "status")

        lab.ok("heal")
        wait_for_reply("10.1.0.3")
        until(lambda: all(map(lab.in_sync, HOSTS)), "all hosts are back")
        apply(SHARED.replace("10.1.0.3", "10.1.0.4"))
        wait_for_reply("10.1.0.4")
