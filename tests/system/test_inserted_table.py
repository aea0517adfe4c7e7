"""An app of another package inserts a table into the pipeline of a real switch."""

import os
import shutil
from pathlib import Path

from tests.support.commands import run
from tests.support.daemon import mirror_app
from tests.support.daemon.external_app import BAD_PORT, install
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack
from tests.support.traffic.pings import pings, until_pinged
from tests.support.waiting import until

stack = fresh_stack

TOPOLOGY = """
name: mirrored
tenants: {red: {}}
networks: {lan: {tenant: red, subnets: [10.1.0.0/24]}, quiet: {tenant: red}}
acls: {web: [{direction: in, action: allow, protocol: icmp}]}
nodes:
  br0: {kind: bridge}
  web: {kind: namespace, tenant: red, interfaces: {eth0: {network: lan, ip: 10.1.0.1/24, acls: web}}}
  client: {kind: namespace, tenant: red, interfaces: {eth0: {network: lan, ip: 10.1.0.2/24}}}
  monitor: {kind: namespace, tenant: red, interfaces: {eth0: {network: quiet}}}
links:
  - {ends: ["web:eth0", br0]}
  - {ends: ["client:eth0", br0]}
  - {ends: ["monitor:eth0", br0]}
"""


def count_mirrored_bytes() -> int:
    counters = run("ip", "netns", "exec", "monitor", "cat", "/proc/net/dev")
    return int(counters.partition("eth0:")[2].split()[0])


def test_packets_pass_an_inserted_table_and_commands_name_it(stack: Stack, tmp_path: Path) -> None:
    packages = install(tmp_path / "packages", BAD_PORT)
    shutil.copy(mirror_app.__file__, Path(packages, "demo_app.py"))
    stack.kill_daemon()
    stack.env["PYTHONPATH"] = os.pathsep.join(filter(None, [packages, stack.env.get("PYTHONPATH")]))
    stack.cli("up")
    file = tmp_path / "mirrored.yaml"
    file.write_text(TOPOLOGY)
    stack.apply(file)

    until_pinged("client", "10.1.0.1", "packets continue after the inserted table")
    before = count_mirrored_bytes()
    assert pings("client", "10.1.0.1", "-s", "1400")
    until(lambda: count_mirrored_bytes() > before + 1400, "the monitor receives a copy")

    assert [view["table"] for view in stack.json("flows", "--table", "mirror")] == ["mirror"] * 2
    assert "then mirror" in stack.json("flows", "--table", "qos_to")[0]["words"]
    trace = stack.json("trace", "web", "client")["forth"]
    assert trace["verdict"] == "delivered"
    assert [hop["table"] for hop in trace["hops"]][-3:] == ["qos_to", "mirror", "output"]

    file.write_text("\n".join(line for line in TOPOLOGY.splitlines() if "monitor" not in line))
    stack.apply(file)
    flows = stack.ofctl("dump-flows", "br0")
    assert not any(text in flows for text in ("table=115", "goto_table:115", "resubmit(,115)"))
    assert pings("client", "10.1.0.1")
    stack.cli("destroy", "mirrored", "--yes")
