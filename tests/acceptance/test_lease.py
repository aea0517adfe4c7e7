"""The example of docs/how-to/set-up-dhcp.md works on a host that has the package installed."""

import httpx
import pytest

from tests.support.installed.checkout import native_release
from tests.support.installed.hosts import Hosts
from tests.support.installed.packages import prepared_package
from tests.support.installed.roots import PLAIN_HOST, prepared_root
from tests.support.scenarios.manual_networks import dhcp_example

pytestmark = pytest.mark.ci


def test_the_installed_package_serves_dhcp_dns_and_the_manual(hosts: Hosts) -> None:
    package = prepared_package()
    host = hosts.boot("hv1", prepared_root(native_release(), PLAIN_HOST, package))
    host.install_package(package)
    host.write("/root/named.yaml", dhcp_example())
    host.run("vswitchctl apply /root/named.yaml --yes")

    # Both clients get more time than usual, because the machine may be busy.
    lease = host.run("ip netns exec shop1 busybox udhcpc -i eth0 -n -q -s /bin/true -t 60 -T 1 2>&1")
    assert "lease of 10.1.0.11 obtained from 10.1.0.1" in lease
    reply = host.run("ip netns exec shop1 busybox nslookup -timeout=60 shop2.web.internal 10.1.0.1")
    assert "Address: 10.1.0.12\n" in reply

    host.run("vswitchctl doctor")  # The exit code is 1 if a check reports an error.

    transport = httpx.HTTPTransport(uds=str(host.path("/run/vswitchctl/api.sock")))
    with httpx.Client(transport=transport, timeout=60) as client:
        assert "<h1" in client.get("http://localhost/manual/how-to/set-up-dhcp.html").text
