"""A host with a damaged database changes no network until the user follows the advice of the error."""

import re
import shlex

import pytest

from tests.support.daemon.stack import as_before, kill, started
from tests.support.traffic.pings import pings, until_pinged
from tests.support.waiting import until

OPEN = """
name: site
networks: {lan: {subnets: 10.1.0.0/24}}
acls: {closed: [{direction: in, action: deny}]}
nodes:
  br0: {kind: bridge}
  one: {kind: namespace, bridge: br0, interfaces: {eth0: {network: lan, ip: 10.1.0.1/24}}}
  two: {kind: namespace, bridge: br0, interfaces: {eth0: {network: lan, ip: 10.1.0.2/24}}}
  three: {kind: namespace, bridge: br0, interfaces: {eth0: {network: lan, ip: 10.1.0.3/24}}}
"""
CLOSED = OPEN.replace("10.1.0.2/24", "10.1.0.2/24, acls: closed")


@pytest.fixture
def host(tmp_path):
    """A host whose last change has closed a port, and the size of its database before that change."""
    file = tmp_path / "site.yaml"
    with as_before(), started() as stack:
        for text in (OPEN, CLOSED):
            size = (stack.state_dir / "intent.db").stat().st_size
            file.write_text(text)
            stack.apply(file)
        stack.cli("db", "daily-backup")
        yield stack, size


def refusal(stack, command):
    result = stack.call(command)
    assert result.returncode != 0
    return " ".join((result.stdout + result.stderr).split())


def follow(stack, advice, purpose):
    command = re.search(rf"{purpose}.*?run: vswitchctl (.*?)\. To ", advice)[1]
    stack.cli(*shlex.split(command), "--yes")


def test_the_daemon_keeps_its_networks_if_the_file_is_lost_with_its_server(host):
    stack, _ = host
    (stack.state_dir / "intent.db").unlink()
    kill(int((stack.run_dir / "intent.pid").read_text()))
    until(lambda: "is missing" in stack.call("doctor", "--json").stdout, "doctor names the cause")
    assert "is missing" in refusal(stack, "status")
    assert pings("one", "10.1.0.3") and not pings("one", "10.1.0.2")
    follow(stack, refusal(stack, "up"), "the daily backups")
    until(lambda: stack.call("status").returncode == 0, "all is well")
    assert pings("one", "10.1.0.3") and not pings("one", "10.1.0.2")


def test_a_lost_acl_opens_its_port_only_when_the_user_says_so(host):
    stack, size = host
    stack.cli("down")
    file = stack.state_dir / "intent.db"
    file.write_bytes(file.read_bytes()[:size])
    advice = refusal(stack, "up")
    assert "is cut short" in advice
    assert "is cut short" in stack.call("doctor", "--json").stdout
    assert not pings("one", "10.1.0.2")
    follow(stack, advice, "To go on without")
    until_pinged("one", "10.1.0.2", "the host has the older topology")
