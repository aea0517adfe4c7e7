"""The audit record of a VM that joined its network by name survives a live migration."""

from itertools import product
from pathlib import Path

import yaml

from tests.support.migration.guests import HYPERVISORS, GuestLab
from tests.support.scenarios.audit import counts_of
from tests.support.waiting import until

CONNECT = """
import socket, sys
for _ in range(int(sys.argv[2])):
    with socket.create_connection((sys.argv[1], 7), 60) as connection:
        connection.sendall(b"x")
        assert connection.recv(1) == b"x"
        connection.shutdown(socket.SHUT_WR)
        assert not connection.recv(1)
"""
IN_CLIENT = ("hv3", "ip", "netns", "exec", "client")


def test_the_record_is_the_sum_of_all_hosts_and_is_cleared_on_all_hosts(
    hosts: GuestLab, tmp_path: Path
) -> None:
    document, file = yaml.safe_load(hosts.file.read_text()), tmp_path / "audited.yaml"
    document["networks"]["named"]["portgroups"]["default"] = {"acls": "opens", "audit": True}
    file.write_text(yaml.safe_dump(document, sort_keys=False))

    def addresses() -> list[str]:
        views = hosts.api("hv3", "/interfaces")
        return [
            ip.partition("/")[0] for view in views if view["node"] == "audited" for ip in view["addresses"]
        ]

    def count() -> int:
        return counts_of(hosts.api("hv3", "/acl-audits/named/audited")).get("in 10.5.0.3 tcp 7", 0)

    def connect(times: int) -> None:
        (address,) = addresses()
        until(lambda: hosts.succeeds(*IN_CLIENT, "ping", "-c1", "-W1", address), "the VM replies")
        hosts.run(*IN_CLIENT, "python3", "-c", CONNECT, address, str(times))

    try:
        hosts.run("hv1", "vswitchctl", "apply", str(file), "--yes")
        hosts.define("hv1", "audited", "52:54:00:aa:00:39", "dhcp", network="named")
        until(addresses, "the VM has joined the network")
        hosts.boot("hv1", "audited")
        connect(3)
        until(lambda: count() == 3, "hv1 has counted the connections")
        hosts.migrate("audited", "hv1", "hv2", "--persistent", "--undefinesource")
        connect(4)
        until(lambda: count() == 7, "the record has the connections of both hosts")
        rule = "from: {interface: 'client:eth0'}, protocol: tcp, ports: [7]}  # new, count 7"
        assert rule in hosts.run("hv2", "vswitchctl", "acl", "suggest", "audited")
        hosts.run("hv3", "vswitchctl", "acl", "clear-record", "named/audited")
        assert count() == 0
    finally:
        for host, verb in product(HYPERVISORS, ("destroy", "undefine")):
            hosts.succeeds(host, "virsh", verb, "audited")
        hosts.run("hv1", "vswitchctl", "apply", str(hosts.file), "--yes")
