"""The first laptop reaches a real VM by its name, in the dual-stack network that `init` proposes."""

import re

from tests.support.vms.adoption import OUTSIDE, connect_to_lan
from tests.support.vms.hypervisor import hypervisor
from tests.support.vms.virt_install import virt_install
from tests.support.waiting import until

PUBLIC = "203.0.113.5"

INTERNET = f"""
ip address add 2001:db8:1::10/64 dev eth0 nodad; ip -n lan address add 2001:db8:1::1/64 dev eth0 nodad
ip route add default via 2001:db8:1::1; ip -n lan link set lo up
rm -f /etc/resolv.conf; echo nameserver {OUTSIDE} >/etc/resolv.conf
ip netns exec lan dnsmasq -C /dev/null --no-resolv --no-hosts --pid-file= --local=/#/ \
    --host-record=www.example.org,{PUBLIC}
mkdir -p /etc/netns/lan; : >/etc/netns/lan/resolv.conf
"""
"""The namespace `lan` is the host's router and resolver, and also the laptop."""

RESOLVCONF = "#!/bin/sh\ncat >/etc/resolv.conf\n"


def test_the_first_laptop_reaches_a_vm_by_its_name() -> None:
    with hypervisor() as host:
        stack = host.stack
        connect_to_lan(host)
        host.run("sh", "-ec", INTERNET)
        stack.cli("up")
        stack.cli("init", str(host.directory / "local.yaml"))
        stack.apply(host.directory / "local.yaml")
        guest = virt_install(host, "virt-install --network network=vms", "vm1")
        guest.wait_for(" is ready")
        assert guest.succeeds("ip link set eth0 up; udhcpc -i eth0 -n -q -t 60 -T 1 -s /lease")

        (host.directory / "resolvconf").write_text(RESOLVCONF)
        (host.directory / "resolvconf").chmod(0o755)
        config = host.directory / "alice.conf"
        config.write_text(stack.cli("vpn", "add", "alice"))
        laptop = ("ip", "netns", "exec", "lan")
        host.run(*laptop, "sh", "-c", f"PATH={host.directory}:$PATH wg-quick up {config} >/dev/null 2>&1")

        def fetch(version: str) -> str:
            return host.run(
                *laptop, "curl", version, "-sm9", "--noproxy", "*", "vm1.vms.internal", check=False
            )

        for version in ("-4", "-6"):
            until(
                lambda version=version: "vm1" in fetch(version), f"the laptop reaches the VM with {version}"
            )
        assert PUBLIC in host.run(*laptop, "getent", "ahostsv4", "www.example.org")
        (host_address,) = re.findall(r"inet (10\.\S+)/", host.run("ip", "-4", "address"))
        assert not host.succeeds(*laptop, "ping", "-c", "1", "-W", "1", host_address)
        until(lambda: stack.call("status").returncode == 0, "all is well")
        stack.cli("verify")
