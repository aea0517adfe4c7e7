"""`migrate` does not lower the MTU of a network under running VMs."""

from contextlib import closing
from pathlib import Path

from tests.support.migration.guests import GuestLab
from tests.support.waiting import until

SITE = """
name: lone
hosts:
  hv1: {address: 192.0.2.1/24, underlay: eth1}
  hv2: {address: 192.0.2.2/24, underlay: eth1}
networks:
  cell: {subnets: 10.8.0.0/24, libvirt: true, addresses: {left: 10.8.0.2, right: 10.8.0.3}, KEY}
nodes:
  fabric: {kind: overlay, hosts: all, encryption: none}
"""


def test_a_local_mtu_must_be_lowered_before_the_first_migration(tmp_path: Path) -> None:
    lab = GuestLab(tmp_path / "lone.yaml")
    lab.file.write_text(SITE.replace("KEY", "local_mtu: true"))
    with lab.running("--libvirt"):
        until(lambda: lab.succeeds("hv1", "virsh", "net-info", "cell"), "libvirt has the network")
        for number, name in enumerate(("left", "right"), 2):
            lab.define("hv1", name, f"52:54:00:ab:00:0{number}", f"10.8.0.{number}/24", network="cell")
            lab.boot("hv1", name)

        def left_runs(command: str) -> bool:
            with closing(lab.console("hv1", "left")) as console:
                console.wait_for_shell()
                return console.succeeds(command)

        until(lambda: left_runs("ping -c1 -W1 -s 1472 10.8.0.3"), "packets of 1500 bytes pass")
        for command in (("migrate", "right", "--to", "hv2"), ("evacuate", "hv1")):
            result = lab.on("hv1", "vswitchctl", *command, "--json")
            text = " ".join((result.stdout + result.stderr).split())
            assert result.returncode and "would hang: left, right" in text and "mtu: 1450" in text, text
        assert lab.where("left") == lab.where("right") == "hv1"

        lab.file.write_text(SITE.replace("KEY", "mtu: 1450"))
        lab.run("hv1", "vswitchctl", "apply", str(lab.file), "--yes")
        for name in ("left", "right"):
            with closing(lab.console("hv1", name)) as console:
                assert console.succeeds("ip link set eth0 mtu 1450")
        lab.virsh("hv1", "migrate-setmaxdowntime", "right", "5000")
        lab.run("hv1", "vswitchctl", "migrate", "right", "--to", "hv2")
        until(lambda: left_runs("ping -c1 -W1 -s 1472 10.8.0.3"), "large packets pass through the tunnel")
