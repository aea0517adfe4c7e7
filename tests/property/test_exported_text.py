"""After random small writes, the exported text has all its comments, and applying it changes nothing."""

import os
from collections import Counter
from contextlib import suppress
from random import Random

import pytest

from tests.support.paths import TOPOLOGIES
from tests.support.random_writes.small_writes import SMALL_WRITES
from tests.support.samples.prepared import prepared
from tests.support.samples.short_files import SHORT_SITE
from tests.support.samples.yaml_styles import STYLES, comments_of
from vswitchctl.api.topology_parsing import FileParser
from vswitchctl.changes.declared.view import declared_plan
from vswitchctl.changes.requests import DocumentRequest
from vswitchctl.errors import UserError
from vswitchctl.topology.editing.current_text import current_text, read_data
from vswitchctl.topology.load import load_yaml

WRITES = int(os.environ.get("EXPORT_WRITES", "6"))
"""The number of accepted writes for each file and style."""

FILES = {path.name: path.read_text() for path in sorted(TOPOLOGIES.glob("*.yaml"))} | {
    "short.yaml": SHORT_SITE
}


def apply(text, stored=None):
    document, _ = FileParser()(text.encode(), "site.yaml", lambda _: stored and stored.topology)
    return prepared(DocumentRequest(document), stored)


def without_expectations(text):
    """Cut off the section `expect`, which names every node and so would refuse its removal."""
    return text.partition("\nexpect:")[0] + "\n"


@pytest.mark.parametrize("style", STYLES)
@pytest.mark.parametrize("file", FILES)
def test_the_export_keeps_the_comments_and_means_the_stored_topology(file, style):
    random = Random(f"{file} {style}")
    text = STYLES[style](random.choice((str, without_expectations))(FILES[file]))
    first = stored = apply(text)
    assert current_text(text, file, stored.topology).text == text
    while stored.generation <= WRITES:
        before = stored
        with suppress(UserError):
            stored = prepared(random.choice(SMALL_WRITES)(random, stored.topology), stored)
        if stored is before:
            continue
        exported = current_text(text, file, stored.topology).text
        assert comments_of(exported) == comments_of(text)
        assert read_data(exported)["nodes"].keys() <= read_data(text)["nodes"].keys()  # No standalone node.

        again = apply(exported, stored)
        assert declared_plan(stored, again).changes == ()
        assert Counter(again.topology.links) == Counter(stored.topology.links)
        assert again.topology.model_copy(update={"links": stored.topology.links}) == stored.topology
        assert (again.zones, again.tags, again.meters) == (stored.zones, stored.tags, stored.meters)
        if style in ("as written", "windows", "block", "json"):
            assert_unchanged_objects_keep_their_lines(text, exported, first, stored)


def assert_unchanged_objects_keep_their_lines(text, exported, first, stored):
    """Look for the first line of each unchanged object. A JSON list can gain or lose a comma."""
    lines, new_lines = text.splitlines(), set(exported.replace(",", "").splitlines())
    sources = load_yaml(text.removeprefix("\ufeff"), "").sources
    for section in ("networks", "routers", "groups", "acls", "nodes"):
        for name, value in getattr(first.topology, section).items():
            is_relinked = any(
                end.startswith(f"{name}:")
                for link in set(first.topology.links) ^ set(stored.topology.links)
                for end in link.ends
            )
            if getattr(stored.topology, section).get(name) == value and not is_relinked:
                line = lines[int(sources[f"{section}/{name}"].rpartition(":")[2]) - 1]
                assert line.replace(",", "") in new_lines
