"""`GET /traffic` lists real connections and real drops with their rules, although no rule has `log`."""

from pathlib import Path

from tests.support.daemon.stack import Stack
from tests.support.scenarios.acl import ask, process, server
from tests.support.traffic.pings import until_addressed
from tests.support.waiting import until

TOPOLOGY = """\
name: seen
tenants: {red: {}}
networks: {lan: {tenant: red, subnets: [10.1.0.0/24, "fd00::/64"]}}
acls:
  server:
    - {direction: in, action: reject, protocol: tcp, ports: 23}
    - {direction: in, action: allow, protocol: tcp, ports: 80}
  client:
    - {direction: out, action: deny, protocol: tcp, ports: 25}
    - {direction: out, action: allow}
nodes:
  br0: {kind: bridge}
  pc: {kind: namespace, interfaces: {eth0: {network: lan, ip: [10.1.0.1/24, "fd00::1/64"], acls: client}}}
  web: {kind: namespace, interfaces: {eth0: {network: lan, ip: [10.1.0.2/24, "fd00::2/64"], acls: server}}}
  new: {kind: namespace, interfaces: {eth0: {network: lan, ip: 10.1.0.3/24, acls: server, audit: true}}}
links: [{ends: ["pc:eth0", br0]}, {ends: ["web:eth0", br0]}, {ends: ["new:eth0", br0]}]
"""

KNOCK = """
import contextlib, select, socket, sys
while not select.select([sys.stdin], [], [], 0.1)[0]:
    for destination in (("10.1.0.2", 23), ("10.1.0.2", 25), ("fd00::2", 9000)):
        with contextlib.suppress(OSError):
            socket.create_connection(destination, 0.05)
"""

FIELDS = ("to", "to_address", "port", "direction", "verdict", "rule")
EXPECTED = {
    ("web:eth0", "10.1.0.2", 80, "out", "allowed", 2, "seen.yaml:10"),
    ("web:eth0", "10.1.0.2", 80, "in", "allowed", 2, "seen.yaml:7"),
    ("web:eth0", "fd00::2", 80, "in", "allowed", 2, "seen.yaml:7"),
    ("web:eth0", "10.1.0.2", 23, "in", "rejected", 1, "seen.yaml:6"),
    ("web:eth0", "10.1.0.2", 25, "out", "blocked", 1, "seen.yaml:9"),
    ("web:eth0", "fd00::2", 9000, "in", "blocked", 0, "seen.yaml:5"),
    ("new:eth0", "10.1.0.3", 23, "in", "audited", 0, "seen.yaml:6"),
}


def test_each_verdict_is_listed_with_its_line(stack: Stack, tmp_path: Path) -> None:
    (tmp_path / "seen.yaml").write_text(TOPOLOGY)
    stack.apply(tmp_path / "seen.yaml")
    until_addressed("pc", "web")
    seen = set()

    def has_seen_all() -> bool:
        (report,) = http.get("/traffic").raise_for_status().json()
        rows = [row for row in report["traffic"] if (row["source"], row["protocol"]) == ("pc:eth0", "tcp")]
        seen.update((*map(row.get, FIELDS), Path(row["line"] or "").name) for row in rows)
        return seen >= EXPECTED

    with server("web", 80), server("new", 23), process("pc", KNOCK), stack.http() as http:
        for address, port in (("10.1.0.2", 80), ("fd00::2", 80), ("10.1.0.3", 23)):
            assert ask("pc", address, port) == "question"
        until(has_seen_all, "all verdicts are listed")
        assert {row[3:5] for row in seen - EXPECTED} == {("out", "allowed")}
        live = http.get("/trace/live", params={"packet": "tcp,tcp_dst=25", "count": 1, "timeout": 60})
        assert live.json()["sentence"].startswith("blocked by acl client rule 1")
