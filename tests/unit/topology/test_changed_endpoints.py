"""Checking only the changed endpoints gives the same result as the complete calculation."""

from collections.abc import Iterator
from functools import partial
from random import Random

import pytest

from tests.support.samples.edited_site import edit_endpoints, edit_lines, site_text
from vswitchctl.topology.checks.changed_layout import ChangedLayoutCheck
from vswitchctl.topology.checks.subject import Issue, Subject
from vswitchctl.topology.document import sort_findings
from vswitchctl.topology.formats.yaml_source import read_yaml
from vswitchctl.topology.load import load_text, load_yaml
from vswitchctl.topology.loading.marked_data import MarkedDict, Place
from vswitchctl.topology.loading.model_validation import check_shape
from vswitchctl.topology.object_reuse import reuse_unchanged_objects
from vswitchctl.topology.short_forms import expand
from vswitchctl.topology.validate import (
    _tolerated,
    check_layout,
    finding_at,
    issues,
    validate_submitted,
)

SITE = site_text(20)


def check_edit(text: str, before: str) -> bool:
    """Compare the check of an edit with a complete check, and return whether the edited file is valid."""
    validate_submitted(load_text(before).require())
    source = read_yaml(text, "site.yaml")
    if not isinstance(source.data, MarkedDict):
        return False
    topology = check_shape(expand(source.data).data, source.place).topology
    if topology is not None:
        complete = (finding_at(_tolerated(issue), Place("topology")) for issue in issues(topology))
        assert validate_submitted(topology) == sort_findings(complete), text
    whole = load_text(text)
    earlier = load_text(before).require()
    assert load_yaml(text, "topology", reuse=partial(reuse_unchanged_objects, old=earlier)) == whole
    return whole.topology is not None


@pytest.mark.parametrize("seed", range(8))
def test_random_edits_give_the_result_of_a_complete_check(seed: int) -> None:
    random = Random(seed)
    last = SITE
    assert load_text(SITE).findings == ()
    for _ in range(12):
        text = random.choice((edit_endpoints, edit_endpoints, edit_lines))(last, random)
        if check_edit(text, last):
            last = text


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
def test_an_edit_that_affects_unchanged_endpoints_gives_the_result_of_a_complete_check(
    edits: dict[str, str],
) -> None:
    text = SITE
    for old, new in edits.items():
        assert old in text
        text = text.replace(old, new)
    if check_edit(text, SITE):
        assert check_edit(SITE, text)


def test_the_checks_examine_the_same_number_of_nodes_on_a_larger_site() -> None:
    sizes = []

    def count_nodes(subject: Subject) -> Iterator[Issue]:
        sizes.append(len(subject.topology.nodes))
        return check_layout(subject)

    for count in (21, 111):
        check = ChangedLayoutCheck(count_nodes)
        assert list(check(Subject(load_text(site_text(count)).require()))) == []
        sizes.pop()  # The first check is complete.
        for _ in range(2):
            assert list(check(Subject(load_text(site_text(count + 1)).require()))) == []
    assert sizes == [11, 11]
