"""Declared, joined and adopted VMs and VPN clients get the same answers, and those agree with real packets.

Set TWIN_SEEDS, as in `TWIN_SEEDS=7,8,9`, to try other sites. `tests/support/twins/` has the questions.
"""

import os
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from tests.support.twins.answers import ask, find_differences
from tests.support.twins.design import Origin, draw_design
from tests.support.twins.packets import try_connections
from tests.support.twins.questions import QUESTIONS
from tests.support.twins.site import Site
from tests.support.vms.hypervisor import hypervisor
from vswitchctl.runtime.time_scale import scaled

pytestmark = pytest.mark.timeout(scaled(900))

SEEDS = [int(seed) for seed in os.environ.get("TWIN_SEEDS", "1").split(",")]


def find_faults(sites: Sequence[Site], threads: ThreadPoolExecutor) -> Iterator[str]:
    outcomes = list(threads.map(try_connections, sites))
    expected, _ = outcomes[0]
    assert set(expected.values()) == {True, False}, expected
    for site, (real, false_answers) in zip(sites, outcomes, strict=True):
        yield from false_answers
        for attempt in real.keys() - {attempt for attempt, _ in real.items() & expected.items()}:
            yield f"{attempt} has another fate in the {site.origin} site"
    for question in QUESTIONS:
        if sites[0].has_rules or not question.needs_rules:
            asked = {
                site.origin: threads.submit(ask, site, question)
                for site in sites
                if site.origin in question.origins
            }
            yield from find_differences(question, {origin: task.result() for origin, task in asked.items()})


@pytest.mark.parametrize("seed", SEEDS)
def test_the_origin_of_the_vms_changes_no_answer(seed):
    design = draw_design(seed)
    with ExitStack() as cleanup, ThreadPoolExecutor(len(Origin)) as threads:
        hosts = [cleanup.enter_context(hypervisor()) for _ in Origin]
        sites = list(threads.map(lambda host, origin: Site(host, design, origin), hosts, Origin))
        faults = [f"open: {text}" for text in find_faults(sites, threads)]
        list(threads.map(Site.add_rules, sites))
        faults += [f"with rules: {text}" for text in find_faults(sites, threads)]
    assert not faults, "\n".join([str(design), *faults])
