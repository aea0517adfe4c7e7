"""Loading and checking only the changed endpoints gives the same result as the complete calculation."""

from __future__ import annotations

from collections.abc import Iterator
from random import Random

import pytest
import yaml

from tests.support.call_counts import calls
from tests.support.samples.edited_site import edit_endpoints, edit_lines, site_text
from vswitchctl.topology.checks.changed_layout import ChangedLayoutCheck
from vswitchctl.topology.checks.subject import Issue, Subject
from vswitchctl.topology.load import load_text
from vswitchctl.topology.loading.edited_file import ReadFile, read_again
from vswitchctl.topology.validate import check_layout, validate, validate_submitted

SITE = site_text(20)


def reload(text: str, last: ReadFile | None, name: str = "site.yaml") -> ReadFile:
    """Load a file after an edit, and compare the result with a complete load."""
    document, complete = read_again(text, name, last), load_text(text, "yaml", name)
    assert document == complete, text
    if document.topology is not None:
        assert document.topology.model_dump_json() == complete.require().model_dump_json(), text
    return ReadFile(name, text, document)


@pytest.mark.parametrize("seed", range(8))
def test_random_edits_give_the_result_of_a_complete_load(seed: int) -> None:
    random, last = Random(seed), reload(SITE, None)
    assert last.document.findings == ()
    for _ in range(12):
        text = random.choice((edit_endpoints, edit_endpoints, edit_lines))(last.text, random)
        edited = reload(text, last, random.choice(("site.yaml", "copy.yaml")))
        if edited.document.topology is not None:
            assert validate_submitted(edited.document.topology) == validate(edited.document.topology)
            last = edited


@pytest.mark.parametrize(
    "edits",
    [
        {"10.0.1.5/": "10.0.1.7/"},
        {"aa:00:04": "aa:00:06"},
        {"aa:00:04": "aa:00:07", "domain: vm4": "domain: vm7"},
        {"vm4:": "VM6:"},
        {"vm4:": "vm6:"},
        {"vm4:": "rack-br-hv1:"},
        {'00:07", br-hv1': '00:07", br-hv3'},
        {"n1, ip: 10.1.1.6/16": "n1, mtu: 1480"},
        {"10.0.1.5/16": '10.0.1.5/16, allowed: {mac: "52:54:00:aa:00:06"}'},
        {"ip: 10.0.1.3/16, ": ""},
        {"  vm6:": "    description: '\n  vm6:", "  vm9:": "    '\n  vm9:"},
        {"links:\n": "x-old: |\n"},
        {"tenants: [shop]": "tenants: [lab]"},
        {"tenants: [shop]\n": ""},
        {"\n": "\r\n"},
    ],
)
def test_an_edit_that_affects_unchanged_text_gives_the_result_of_a_complete_load(
    edits: dict[str, str],
) -> None:
    text = SITE
    for old, new in edits.items():
        assert old in text
        text = text.replace(old, new)
    reload(SITE, reload(text, reload(SITE, None)))


@pytest.mark.parametrize("block_style", [False, True])
def test_one_more_vm_needs_a_fraction_of_the_work_and_keeps_the_other_objects(block_style: bool) -> None:
    old, new = (site_text(count).replace("10.0.1.5/16", "10.0.1.5/24") for count in (201, 202))
    if block_style:
        old, new = (yaml.safe_dump(yaml.safe_load(text), sort_keys=False) for text in (old, new))
    last = reload(old, None)
    assert len(validate_submitted(last.document.require())) == 1
    assert calls(lambda: read_again(new, "new.yaml", last)) < calls(lambda: load_text(new)) / 3
    nodes = reload(new, last).document.require().nodes
    assert all(nodes[name] is node for name, node in last.document.require().nodes.items())


def test_the_checks_examine_the_same_number_of_nodes_on_a_larger_site() -> None:
    sizes = []

    def count_nodes(subject: Subject) -> Iterator[Issue]:
        sizes.append(len(subject.topology.nodes))
        return check_layout(subject)

    for count in (21, 111):
        check = ChangedLayoutCheck(count_nodes)
        check.accept(load_text(site_text(count)).require())
        for _ in range(2):
            assert list(check(Subject(load_text(site_text(count + 1)).require()))) == []
    assert sizes == [11, 11]
