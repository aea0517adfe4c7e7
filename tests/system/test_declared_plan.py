"""The daemon's plan names a removed ACL, and real packets confirm the impact that it predicts."""

from pathlib import Path

import pytest

from tests.support.daemon.stack import Stack
from tests.support.scenarios.acl import pings

CLOSED = """
name: shop
tenants: {shop: {}}
networks: {lan: {tenant: shop, subnets: [10.1.0.0/24]}}
acls: {postgres: [{direction: in, action: allow, protocol: tcp, ports: [5432]}]}
nodes:
  br0: {kind: bridge}
  web1: {kind: namespace, tenant: shop, interfaces: {eth0: {network: lan, ip: auto}}}
  db1: {kind: namespace, tenant: shop, interfaces: {eth0: {network: lan, ip: 10.1.0.12/24, acls: postgres}}}
links: [{ends: ["web1:eth0", br0]}, {ends: ["db1:eth0", br0]}]
"""


@pytest.mark.ci
def test_a_plan_names_a_removed_acl_and_the_traffic_that_it_admits(stack: Stack, tmp_path: Path) -> None:
    file = tmp_path / "shop.yaml"
    file.write_text(CLOSED)
    stack.apply(file)
    assert stack.cli("plan", str(file)).strip() == "Plan: 0 to add, 0 to change, 0 to remove"
    assert not pings("web1", "10.1.0.12")

    file.write_text(CLOSED.replace(", acls: postgres", ""))
    assert stack.cli("plan", str(file), code=2).splitlines() == [
        f"~ interface db1:eth0: acls: [postgres] -> []  ({file}:9)",
        "Impact on traffic:",
        "  gained all traffic except tcp 5432: web1:eth0 → db1:eth0",
        (
            "warning: no inbound rule remains for db1:eth0, so the default deny ends and all inbound traffic "
            "is allowed. To keep it closed, add the rule {direction: in, action: deny}"
        ),
        "Plan: 0 to add, 1 to change, 0 to remove",
    ]
    stack.apply(file)
    assert pings("web1", "10.1.0.12")
    assert "lost   all traffic except tcp 5432" in stack.cli("rollback", "shop", "--yes")


def test_withdrawing_the_last_permission_opens_nothing_unless_an_earlier_state_returns(
    stack: Stack, tmp_path: Path
) -> None:
    file = tmp_path / "shop.yaml"
    backup = str(tmp_path / "backup.db")
    both_ways = CLOSED.replace("[5432]}", "[5432]}, {direction: out, action: allow}")
    emptied = CLOSED.replace("direction: in", "direction: out")
    file.write_text(emptied)
    stack.apply(file)
    stack.cli("db", "backup", backup)
    file.write_text(both_ways)
    stack.apply(file)

    file.write_text(emptied)
    acl = ("acl", "set", "shop", "postgres", str(file))
    for command in (("plan", str(file)), ("apply", str(file), "--yes"), (*acl, "--dry-run"), acl):
        done = stack.call(*command)
        assert done.returncode == 1 and "no inbound rule would remain for db1:eth0" in done.stderr, done
    with stack.http() as http:
        reply = http.put("/topologies/shop/acls/postgres", json=[{"direction": "out", "action": "allow"}])
    assert reply.is_client_error and "no inbound rule would remain" in reply.text
    assert not pings("web1", "10.1.0.12")

    assert "the default deny ends" in stack.cli("rollback", "shop", "--yes")
    assert pings("web1", "10.1.0.12")

    stack.cli("destroy", "shop", "--yes")
    file.write_text(CLOSED.replace("postgres", "other"))
    stack.apply(file)
    said = stack.call("db", "restore", backup).stderr
    assert "gained all traffic except tcp 5432" in said and "unknown" not in said, said
