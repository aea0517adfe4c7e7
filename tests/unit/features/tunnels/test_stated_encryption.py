"""A file must say whether its tunnels are encrypted, and what an earlier release stored says so too."""

import re

import pytest

from vswitchctl.model.document.spellings import STORED
from vswitchctl.model.document.topology import Topology
from vswitchctl.topology.editing.current_text import current_text, meaning_of, read_data
from vswitchctl.topology.formats.networkx_io import dump_yaml, plain
from vswitchctl.topology.load import load_yaml
from vswitchctl.topology.plain_tunnels import with_plain_tunnels_stated
from vswitchctl.topology.queries.encryption import encrypted_overlays

SILENT = """
name: pair
hosts: {hv1: {address: 192.0.2.1}, hv2: {address: 192.0.2.2}}
nodes:
  fabric: {kind: overlay, hosts: all}  # The tunnels.
"""


def stating(value: str) -> str:
    return SILENT.replace("hosts: all", f"hosts: all, encryption: {value}")


@pytest.mark.parametrize(("value", "encrypted"), [("none", []), ("wireguard", ["fabric"])])
def test_a_silent_overlay_is_refused_with_remedies_that_work(value: str, encrypted: list[str]) -> None:
    (error,) = load_yaml(SILENT, "pair.yaml").errors
    assert f"add 'encryption: {value}'" in error.remedy
    assert encrypted_overlays(load_yaml(stating(value), "pair.yaml").require()) == encrypted


def test_both_exports_of_an_overlay_of_an_earlier_release_apply_again() -> None:
    data = plain(load_yaml(stating("none"), "pair.yaml").require())
    del data["nodes"]["fabric"]["encryption"]
    stored = Topology.model_validate(data, context=STORED)
    assert current_text(SILENT, "pair.yaml", stored).text == stating("none")
    assert load_yaml(dump_yaml(stored), "pair.yaml").require() == stored


def test_an_export_keeps_its_comments_although_the_file_would_now_be_refused() -> None:
    rest = "networks: {web: {libvirt: true, portgroups: {db: {acls: db}}}}\n"
    rest += "acls: {db: [{direction: in, action: deny}]}\n"
    assert load_yaml(stating("none") + rest, "pair.yaml").errors
    stored = meaning_of(read_data(stating("none") + rest))
    assert current_text(SILENT + rest, "pair.yaml", stored).text == stating("none") + rest


BRIDGES = """
name: pair
hosts: {hv1: {address: 192.0.2.1}, hv2: {address: 192.0.2.2}}
nodes:
  a: {kind: bridge, host: hv1}  # The first.
  b: {kind: bridge, host: hv2}
"""
LINKED = [BRIDGES + "links: [{ends: [a, b]}]\n", BRIDGES.replace("host: hv2}\n", "host: hv2, bridge: a}\n")]


@pytest.mark.parametrize("text", LINKED, ids=["links", "short form"])
def test_a_direct_tunnel_must_say_that_it_is_plain_and_an_old_export_does(text: str) -> None:
    (error,) = load_yaml(text, "pair.yaml").errors
    (link,) = re.findall(r"as in (\{.*\})", error.remedy)
    assert not load_yaml(f"{text.partition('links')[0]}links: [{link}]", "pair.yaml").findings
    stored = with_plain_tunnels_stated(meaning_of(read_data(text)))
    exported = current_text(text, "pair.yaml", stored).text
    assert "# The first." in exported
    assert load_yaml(exported, "pair.yaml").require() == stored


def test_a_link_within_a_host_cannot_have_the_key() -> None:
    text = BRIDGES.replace("host: hv2", "host: hv1") + "links: [{ends: [a, b], encryption: none}]"
    (error,) = load_yaml(text, "pair.yaml").errors
    assert error.remedy == "remove the key"
