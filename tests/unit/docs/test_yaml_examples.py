"""Every YAML block of the pages for users is a valid file, or a fragment that leaves its file valid."""

import re
from collections import Counter

import pytest
import yaml

from tests.support.documents import GUIDE, Block, blocks
from tests.support.manual_examples import Example, examples, is_other_file, merged
from vswitchctl.topology.load import load_text

EXAMPLES = [example for page in GUIDE for example in examples(page)]


def test_files_and_fragments_are_found() -> None:
    kinds = Counter(example.is_fragment for example in EXAMPLES)
    assert kinds[False] > 20 and kinds[True] > 5


def test_a_fragment_extends_mappings_and_replaces_everything_else() -> None:
    file = {"nodes": {"a": {"kind": "lan", "hosts": ["hv1"], "dhcp": True}}}
    fragment = {"nodes": {"a": {"hosts": ["hv2"], "dhcp": {"ntp": 1}}, "b": {}}}
    assert merged(file, fragment) == {
        "nodes": {"a": {"kind": "lan", "hosts": ["hv2"], "dhcp": {"ntp": 1}}, "b": {}}
    }


@pytest.mark.parametrize("example", EXAMPLES, ids=lambda one: f"{one.place.document}:{one.place.number}")
def test_an_example_is_a_valid_topology(example: Example) -> None:
    assert "name" in example.data, "add a complete file above, or name the block's file in a first comment"
    load_text(example.text, "yaml").require()


def test_each_complete_file_has_its_own_name() -> None:
    names = Counter(example.data["name"] for example in EXAMPLES if not example.is_fragment)
    assert [name for name, count in names.items() if count > 1] == []


@pytest.mark.parametrize(
    "block",
    list(filter(is_other_file, blocks("yaml"))),
    ids=lambda one: f"{one.document}:{one.lines[0].number}",
)
def test_any_other_block_names_its_file_and_is_yaml(block: Block) -> None:
    assert re.fullmatch(r"# \S+\.ya?ml|#cloud-config", block.lines[0].text)
    assert isinstance(yaml.safe_load(block.text), dict | list)
