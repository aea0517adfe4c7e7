"""A file must say whether its tunnels are encrypted, and what an earlier release stored says so too."""

import pytest

from vswitchctl.model.document.spellings import STORED
from vswitchctl.model.document.topology import Topology
from vswitchctl.topology.editing.current_text import current_text, meaning_of, read_data
from vswitchctl.topology.formats.networkx_io import dump_yaml, plain
from vswitchctl.topology.load import load_yaml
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
