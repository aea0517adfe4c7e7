"""Without a site, `compare` finds the impact that `plan` finds on a site that runs the old file."""

import json

import pytest

from tests.support.daemon.stack import destroy_all
from tests.support.differential.generator import Generator
from tests.support.differential.outside import surrounded
from vswitchctl.client import Client, compare

__all__ = ["surrounded"]

OF_THE_HOSTS = {"replugged", "bridges", "acls"}
HARMS = ("lan-cut-off", "lan-address-in-use", "host-route-overlaps")


def compare_with_plans(stack, folder, seed: int, changes: int) -> int:
    """Return the number of changes that had an impact."""
    generator = Generator(seed)
    old = folder / "0.json"
    old.write_text(json.dumps(generator.document, indent=1))
    with_impact = 0
    with Client(socket=stack.run_dir / "api.sock") as client:
        for number in range(1, changes + 1):
            client.apply(old, accept=HARMS)
            edits = generator.change()
            new = folder / f"{number}.json"
            new.write_text(json.dumps(generator.document, indent=1))
            plan = client.plan(new)
            compared = compare(old, new)
            step = f"seed {seed}, change {number}: {edits}"
            assert compared.declared == plan.declared.model_copy(update={"unmatched_vms": ()}), step
            planned_impact = plan.impact.model_dump(exclude=OF_THE_HOSTS)
            assert compared.impact.model_dump(exclude=OF_THE_HOSTS) == planned_impact, step
            with_impact += bool(compared.impact.lines)
            old = new
    destroy_all(stack)
    return with_impact


@pytest.mark.ci
def test_a_few_changes_have_the_impact_of_their_plans(surrounded, tmp_path):
    assert compare_with_plans(surrounded, tmp_path, seed=0, changes=3)


@pytest.mark.soak
@pytest.mark.timeout(1800)
def test_200_changes_have_the_impact_of_their_plans(surrounded, tmp_path):
    assert sum(compare_with_plans(surrounded, tmp_path, seed, changes=10) for seed in range(1, 21)) > 100
