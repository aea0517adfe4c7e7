"""The remedy for a router behind a host opens each IP version that Docker filters."""

import pytest

from vswitchctl.drivers import host_firewall
from vswitchctl.drivers.firewall_chains import Chain, DroppingChains


@pytest.mark.parametrize(
    ("families", "programs"), [(["ip"], {"iptables"}), (["ip", "ip6"], {"iptables", "ip6tables"})]
)
def test_the_remedy_beside_docker_follows_the_chains_that_drop(monkeypatch, families, programs):
    dropping = DroppingChains([Chain(family, "filter", "FORWARD") for family in families], [])
    monkeypatch.setattr(host_firewall, "find_dropping_chains", lambda _: dropping)
    commands = host_firewall.exit_remedy(["Docker"], "exit0", [4, 6]).commands
    assert {command.split()[0] for command in commands} == programs
    assert all("DOCKER-USER" in command for command in commands)
