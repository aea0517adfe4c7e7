"""A tunnel that fails while others of its overlay work: a host that reaches both ends relays."""

import json
import time
from pathlib import Path
from typing import Any

from tests.support.commands import inside, run
from tests.support.lab.segment import Host
from tests.support.lab.tunnels import apply, topology
from tests.support.scenarios.fabrics import bfd_down_frame
from tests.support.traffic import frames
from tests.support.waiting import until


def apart(names: tuple[str, str], are: bool) -> None:
    """Two isolated ports of a Linux bridge exchange nothing, and each talks to all others: bridge(8)."""
    for name in names:
        run(
            "ip",
            "-n",
            "wire",
            "link",
            "set",
            name,
            "type",
            "bridge_slave",
            "isolated",
            "on" if are else "off",
        )


def reached(at: str, address: str) -> bool:
    return "1 received" in inside("ping", "-c1", "-W1", address, namespace=at, check=False)


def failing(host: Host) -> str:
    return host.vsctl("--bare", "--columns=name", "find", "interface", "bfd_status:forwarding=false")


def test_there_is_a_way_around(hosts: dict[str, Host], tmp_path: Path) -> None:
    file = tmp_path / "net.yaml"
    file.write_text(json.dumps(topology("192.0.2.{}/24", "vxlan")))
    apply(hosts, file)
    until(lambda: reached("web1", "10.1.0.2"), "the tunnel works")

    apart(("hv1", "hv2"), are=True)
    began = time.monotonic()
    until(lambda: reached("web1", "10.1.0.2"), "there is a way by hv3")
    took = time.monotonic() - began
    assert reached("web2", "10.1.0.3") and reached("web3", "10.1.0.1")
    print(f"a way around after {took:.1f} s")

    heal(hosts)


def test_one_that_never_worked_is_gone_around_too(hosts: dict[str, Host], tmp_path: Path) -> None:
    file = tmp_path / "net.yaml"
    file.write_text(json.dumps(topology("192.0.2.{}/24", "vxlan")))
    hosts["hv1"].call("destroy", "net", "--yes")
    apart(("hv1", "hv2"), are=True)
    apply(hosts, file, working=False)
    until(lambda: reached("web1", "10.1.0.2"), "there is a way by hv3")
    heal(hosts)


def faults(host: Host) -> list[dict[str, Any]]:
    """What doctor says of tunnels there."""
    views = json.loads(host.call("doctor", "--host", host.name, "--json").stdout)
    return [view for view in views if view["check"] == "tunnels" and view["level"] != "ok"]


def test_doctor_names_what_is_behind_a_dead_tunnel(hosts: dict[str, Host], tmp_path: Path) -> None:
    file, own = tmp_path / "net.yaml", hosts["hv1"]
    file.write_text(json.dumps(topology("192.0.2.{}/24", "vxlan")))
    apply(hosts, file)
    until(lambda: not faults(own), "all tunnels work")
    apart(("hv1", "hv2"), are=True)
    until(lambda: faults(own), "it is noticed")
    (finding,) = faults(own)
    assert finding["entity"] == "hosts/hv2" and "to host hv2 is down" in finding["found"]
    assert "192.0.2.2 replies neither to BFD nor to pings through eth1" in finding["found"]
    heal(hosts)
    until(lambda: not faults(own), "the wire was it")


def test_the_bfd_packet_of_an_endpoint_passes_through(hosts: dict[str, Host], tmp_path: Path) -> None:
    file = tmp_path / "net.yaml"
    file.write_text(json.dumps(topology("192.0.2.{}/24", "vxlan")))
    apply(hosts, file)
    until(lambda: reached("web1", "10.1.0.2"), "the tunnel works")
    with frames.packet_socket("web1", "eth0") as near, frames.packet_socket("web2", "eth0") as far:
        frame = bfd_down_frame(near.getsockname()[4].hex(":"), far.getsockname()[4].hex(":"))
        near.send(frame)
        frames.heard_until(far, frame)


def heal(hosts: dict[str, Host]) -> None:
    apart(("hv1", "hv2"), are=False)
    for name in ("hv1", "hv2"):
        until(lambda name=name: not failing(hosts[name]), "the tunnel is up again")  # type: ignore[misc]
    until(lambda: reached("web1", "10.1.0.2"), "the tunnel works again")
