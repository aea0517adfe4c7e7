"""The profiles for ufw and firewalld open exactly the ports that the manual lists."""

import re
from configparser import ConfigParser
from xml.etree import ElementTree

from tests.support.paths import ROOT
from vswitchctl.drivers.host_firewall import PORTS

PROFILES = ROOT / "vswitchctl/firewall"


def expand(protocol, text):
    first, *last = map(int, re.findall(r"\d+", text))
    return {(protocol.lower(), port) for port in range(first, (last or [first])[0] + 1)}


def ports_of_ufw(profile):
    profiles = ConfigParser()
    profiles.read(PROFILES / "ufw-profile")
    groups = (group.split("/") for group in profiles[profile]["ports"].split("|"))
    return set().union(*(expand(protocol, text) for ports, protocol in groups for text in ports.split(",")))


def ports_of_firewalld(service):
    ports = ElementTree.parse(PROFILES / f"{service}.xml").findall("port")  # noqa: S314
    return set().union(*(expand(port.get("protocol"), port.get("port")) for port in ports))


def test_the_profiles_have_the_ports_of_the_manual():
    rows = re.findall(
        r"^\| (TCP|UDP) ([^|]+) \|", (ROOT / "docs/planning/requirements.md").read_text(), re.MULTILINE
    )
    documented = set().union(*(expand(protocol, text) for protocol, text in rows))
    assert ports_of_ufw("vswitchctl") == ports_of_firewalld("vswitchctl") == documented
    assert set().union(*(expand(name, text) for name in PORTS for text in PORTS[name])) == documented
    assert ports_of_ufw("vswitchctl-api") == ports_of_firewalld("vswitchctl-api") == {("tcp", 8443)}
