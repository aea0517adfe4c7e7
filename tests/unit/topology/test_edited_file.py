"""A file that is read again after an edit gives the same document, lines and findings as the whole."""

from __future__ import annotations

from random import Random

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from tests.support.simulation.policies import document
from vswitchctl.topology.formats.networkx_io import dump_yaml
from vswitchctl.topology.load import load_text
from vswitchctl.topology.loading import edited_file
from vswitchctl.topology.loading.edited_file import ReadFile, read_again

FRAGMENTS = (
    "", "\n", "#", "  ", "&a ", "*a", "- ", "'", '"', "{", "}", "[", ": ", "---\n", "deny", "allow",
    "acls:\n", "groups:\n", "x: 1\n", "nodes:\n",
    "  - {direction: in, action: deny}\n", "    - {direction: in, action: deny, protocol: 43}\n",
    "  extra:\n  - {direction: out, action: allow}\n", "\n# a comment\n", "description: |\n  acls:\n",
)  # fmt: skip


def edited(text: str, random: Random) -> str:
    """An edit, mostly of the ACLs and groups, and mostly of whole lines."""
    lines = text.splitlines(keepends=True)
    policy = next(number for number, line in enumerate(lines) if line.startswith(("groups:", "acls:")))
    first = policy if random.random() < 0.8 else 0
    at = random.randrange(first, len(lines) + 1)
    line = random.choice(lines[policy:])
    match random.randrange(5):
        case 0:
            return "".join((*lines[:at], *lines[at + 1 :]))
        case 1:
            return "".join((*lines[:at], line, *lines[at:]))
        case 2:
            return "".join((*lines[:at], random.choice(FRAGMENTS), *lines[at:]))
        case 3:
            return text.replace(*random.choice((("allow", "deny"), ("in", "out"), ("tcp", "udp"))), 1)
    place = random.randrange(sum(map(len, lines[:first])), len(text) + 1)
    return text[:place] + random.choice(FRAGMENTS) + text[place + random.randrange(3) :]


@pytest.mark.full  # It is too slow for the other tiers.
@settings(max_examples=150, deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(st.integers(0, 1 << 32))
def test_an_edited_file_is_read_as_the_whole_is(seed: int) -> None:
    random = Random(seed)
    text = dump_yaml(document(random)) + random.choice(("", "expect: {reachable: []}\n"))
    last = ReadFile("t.yaml", text, load_text(text, "yaml", "t.yaml"))
    for _ in range(3):
        text = edited(last.text, random)
        found = read_again(text, "t.yaml", last)
        assert found == load_text(text, "yaml", "t.yaml"), text
        last = ReadFile("t.yaml", text, found)


TEXT = """
name: t
tenants: {red: {}}
networks: {web: {tenant: red}}
acls:
  a:
    - {direction: in, action: allow}
  b:
    - {direction: in, action: deny}
  # the last one
  c:
    - {direction: out, action: deny}
groups:
  g: {addresses: [10.1.0.0/24]}
"""


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("  b:", "   b:"),
        ("  b:", " b:"),
        ("  b:", "b:"),
        ("  b:", "  a:"),
        ("  b:", "  c:"),
        ("  b:", "  d:"),
        ("  b:", "    - {direction: out, action: allow}\n  b:"),
        ("  b:", "    more\n  b:"),
        ("deny}\n  #", "deny}  #"),
        ("deny}\n  # the last one\n", "deny}"),
        ("allow}\n  b:", "allow}  b:"),
        ("allow}\n  b:\n", "allow}\n"),
        ("deny}\ngroups:", "deny}groups:"),
        ("deny}\ngroups:", "deny}\n  d: []\ngroups:"),
        ("groups:\n", "groups:\n  h: {addresses: [10.2.0.0/24]}\n"),
        ("  g:", "  h: {addresses: [10.2.0.0/24]}\n  g:"),
        ("24]}\n", "24]}"),
        ("24]}\n", "24]}\nqos: {}\n"),
        ("24]}\n", "24]}\n  h: {members: [missing:eth0]}\n"),
        ("  b:\n", "  b: &b\n"),
        ("action: deny", "action: denied"),
        ("action: deny", "action: deny, protocol: 43"),
        ("# the last one", "# it is"),
        ("# the last one", ""),
        ("  # the last one\n", "  # the\n\n  # last one\n"),
        ("tenant: red", "tenant: 'red'"),
    ],
)
def test_each_kind_of_edit_is_read_as_the_whole_is(old: str, new: str) -> None:
    """There and back: one way may be read alone, and the other whole."""
    assert old in TEXT
    texts = TEXT, TEXT.replace(old, new, 1)
    first, second = (load_text(text, "yaml", "t.yaml") for text in texts)
    assert first.findings == ()
    assert read_again(texts[1], "t.yaml", ReadFile("t.yaml", texts[0], first)) == second
    assert read_again(texts[0], "t.yaml", ReadFile("t.yaml", texts[1], second)) == first


@pytest.mark.parametrize("line_break", ["\x85", "\u2028", "\u2029", "\r\n"])
def test_lines_are_counted_as_yaml_does(line_break: str) -> None:
    text = TEXT.replace("name: t\n", f"name: t # copied{line_break}\n")
    last = ReadFile("t.yaml", text, load_text(text, "yaml", "t.yaml"))
    other = text.replace("deny", "allow", 1)
    assert last.document.findings == ()
    assert read_again(other, "t.yaml", last) == load_text(other, "yaml", "t.yaml")


def test_one_changed_rule_is_read_alone(monkeypatch: pytest.MonkeyPatch) -> None:
    text = dump_yaml(document(Random(1)))
    last = ReadFile("t.yaml", text, load_text(text, "yaml", "t.yaml"))
    acls = text.index("\nacls:")
    other = text[:acls] + text[acls:].replace("action: allow", "action: deny", 1)
    assert last.document.findings == ()
    whole = load_text(other, "yaml", "t.yaml")
    monkeypatch.setattr(edited_file, "load_yaml", None)  # it is not called
    found = read_again(other, "t.yaml", last)
    assert found == whole != last.document
    assert found.topology is not None and last.document.topology is not None
    assert found.topology.nodes is last.document.topology.nodes
