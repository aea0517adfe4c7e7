"""What a file may say about DNS names."""

import pytest

from vswitchctl.model.document.used_keys import required_releases
from vswitchctl.model.state.dns_rules import name_number
from vswitchctl.topology.load import load_text

NAMES = '[updates.example.org, "*.example.net"]'
FILE = f"""
name: t
networks:
  build: {{subnets: 10.3.0.0/24, dhcp: true, libvirt: true, portgroups: {{default: {{acls: build}}}}}}
acls:
  build:
    - {{direction: out, action: allow, to: {{dns: {NAMES}}}}}
nodes:
  br0: {{kind: bridge}}
"""


def test_names_are_stored_as_dns_compares_them():
    topology = load_text(FILE.replace(NAMES, '[" Updates.Example.ORG. ", "*.EXAMPLE.net."]')).require()
    assert topology == load_text(FILE).require()
    assert "0.9.0" in required_releases(topology)


def test_the_number_of_a_name_never_changes():
    """Connections keep it through an upgrade and a migration."""
    assert name_number("updates.example.org") == 1110132857


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        (NAMES, "[]", "is empty"),
        (NAMES, "192.0.2.1", "this is an IP address"),
        (NAMES, "https://example.org/a", "no scheme, port or path"),
        (NAMES, "example.org:443", "no scheme, port or path"),
        (NAMES, "bücher.example", "xn--"),
        (NAMES, "a*.example.org", "whole first label"),
        (NAMES, ".example.org", "whole first label"),
        (NAMES, '"*"', "whole first label"),
        (NAMES, "a..org", "not a DNS name"),
        (NAMES, "a.org b.org", "as a list"),
        (NAMES, "mirror", "only names with a dot"),
        (NAMES, "vm1.build.internal", "belong to the endpoints"),
        (NAMES, str([f"n{number}.test" for number in range(501)]), "the limit is 500"),
        (NAMES, "[n19870.test, n35372.test]", "hashes are equal"),
        (f"{{dns: {NAMES}}}", "updates.example.org", '{dns: "updates.example.org"}'),
        ("action: allow", "action: deny", "works only in a stateful rule"),
        ("action: allow", "action: allow, stateful: false", "works only in a stateful rule"),
        ("out, action: allow, to", "in, action: allow, from", "works only in a stateful rule"),
        ("dhcp: true, ", "", "has no DNS service"),
        ("dhcp: true", "dhcp: {resolvers: []}", "has no resolvers"),
    ],
)
def test_a_name_that_cannot_work_is_refused(old, new, message):
    errors = [str(finding) for finding in load_text(FILE.replace(old, new)).findings]
    assert any(message in error and "error" in error for error in errors), errors
