"""A change that harms what it does not name is refused through every door, until that harm is accepted."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.scenarios.outsiders import outsider, reaches
from tests.support.traffic.pings import until_pinged
from tests.support.waiting import until
from vswitchctl.client import Client
from vswitchctl.errors import ConsentRequired

pytestmark = pytest.mark.ci

PRINTER = "10.3.0.50"
LANS = """\
name: lans
networks:
  office: {subnets: 10.2.0.0/24, gateway: 10.2.0.1}
  print: {subnets: 10.3.0.0/24, gateway: 10.3.0.1}
routers: {edge: {networks: [office, print]}}
acls: {web: [{direction: in, action: allow, protocol: tcp, ports: 80}]}
nodes:
  br0: {kind: bridge}
  desks: {kind: uplink, bridge: br0, interface: to-pc, network: office}
  printers: {kind: uplink, bridge: br0, interface: to-printer, network: print}
"""
SERVER = "{kind: namespace, bridge: br0, interfaces: {eth0: {network: office, ip: 10.2.0.11/24, acls: web}}}"
WITH_SERVER = f"{LANS}  server: {SERVER}\n"

HOST_PORT = """\
name: hidden
networks: {mgmt: {subnets: 10.1.0.0/24}}
acls: {closed: [{direction: in, action: deny}]}
nodes:
  br0: {kind: bridge}
  me: {kind: host-port, bridge: br0, interfaces: {mgmt0: {network: mgmt, ip: 10.1.0.2/24, acls: closed}}}
"""


@pytest.fixture
def file(stack: Stack, tmp_path: Path) -> Iterator[Path]:
    """The file of two routed LANs, with a new server whose ACL would stop the PC from printing."""
    file = tmp_path / "lans.yaml"
    file.write_text(LANS)
    with outsider("pc", "to-pc", "10.2.0.50/24"), outsider("printer", "to-printer", f"{PRINTER}/24"):
        run("ip", "-n", "pc", "route", "add", "default", "via", "10.2.0.1")
        run("ip", "-n", "printer", "route", "add", "default", "via", "10.3.0.1")
        stack.apply(file)
        until_pinged("pc", PRINTER, "the PC prints")
        file.write_text(WITH_SERVER)
        yield file
        stack.cli("destroy", "lans", "--yes")


def refusal(stack: Stack, *arguments: str) -> str:
    done = stack.call(*arguments)
    assert done.returncode == 1, done
    return done.stderr


def test_the_command_line_needs_the_code_for_each_change_but_not_for_a_rollback(
    stack: Stack, file: Path
) -> None:
    assert "needs --accept lan-cut-off" in stack.cli("plan", str(file), code=2)
    apply = "apply", str(file), "--yes"
    assert "add --accept lan-cut-off" in refusal(stack, *apply)
    assert "add --accept lan-cut-off" in refusal(stack, *apply, "--accept", "vm-renumbered")
    assert reaches("pc", PRINTER)
    stack.cli(*apply, "--accept", "lan-cut-off")
    until(lambda: not reaches("pc", PRINTER, patience=1), "the accepted harm is real")
    stack.cli(*apply)
    stack.cli("rollback", "lans", "--yes")
    assert "add --accept lan-cut-off" in refusal(stack, *apply, "--overwrite")
    assert "--accept" not in stack.cli("rollback", "lans", "--yes")


def test_a_node_edit_needs_consent(stack: Stack, file: Path) -> None:
    node = file.with_name("server.yaml")
    node.write_text(SERVER)
    edit = "node", "set", "lans", "server", str(node)
    assert "add --accept lan-cut-off" in refusal(stack, *edit)
    assert reaches("pc", PRINTER)
    stack.cli(*edit, "--accept", "lan-cut-off")


def test_a_put_without_a_dry_run_is_refused_with_the_value_to_send(stack: Stack, file: Path) -> None:
    options = {"content": WITH_SERVER, "headers": {"content-type": "application/yaml"}}
    with stack.http() as http:
        refused = http.put("/topologies/lans", **options)
        problem = refused.json()
        assert (refused.status_code, problem["type"]) == (409, "urn:vswitchctl:problem:consent-required")
        (harm,) = problem["findings"]
        assert (harm["code"], harm["entity"]) == ("lan-cut-off", "networks/office")
        assert http.put("/topologies/lans?accept=lan-cut-off:00000000", **options).status_code == 409
        assert http.put("/topologies/lans?accept=everything", **options).status_code == 400
        assert reaches("pc", PRINTER)
        accepted = http.put("/topologies/lans", params={"accept": harm["consent"], "wait": 30}, **options)
        assert accepted.status_code == 200


def test_the_client_raises_the_harms_and_takes_their_values(stack: Stack, file: Path) -> None:
    with Client(socket=stack.run_dir / "api.sock") as client:
        planned = [warning.consent for warning in client.plan(file).warning_details if warning.consent]
        with pytest.raises(ConsentRequired) as refused:
            client.apply(file)
        assert [harm.consent for harm in refused.value.harms] == planned
        assert client.apply(file, accept=planned).state == "done"


def test_only_a_new_host_port_needs_consent_to_hide_a_route(stack: Stack, tmp_path: Path) -> None:
    file = tmp_path / "hidden.yaml"
    file.write_text(HOST_PORT)
    apply = "apply", str(file), "--yes"
    with outsider("vpn", "to-vpn", "192.0.2.1/24"):
        run("ip", "route", "add", "10.0.0.0/8", "dev", "to-vpn")
        assert "add --accept host-route-overlaps" in refusal(stack, *apply)
        assert "dev to-vpn" in run("ip", "route", "get", "10.1.0.77")
        stack.cli(*apply, "--accept", "host-route-overlaps")
        file.write_text(HOST_PORT + "  br1: {kind: bridge}\n")
        assert "overlaps the host's route" in stack.cli(*apply)
        # A stored acceptance silences the warning, but does not cover the next change.
        stack.cli("warning", "accept", "host-route-overlaps", "--reason", "unused")
        file.write_text(HOST_PORT.replace("10.1.0.", "10.4.0."))
        assert "add --accept host-route-overlaps" in refusal(stack, *apply)
        stack.cli("warning", "withdraw", "host-route-overlaps")
        stack.cli("destroy", "hidden", "--yes")
        assert "add --accept host-route-overlaps" in refusal(stack, *apply)
