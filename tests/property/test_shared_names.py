"""No answer about a change depends on whether tenants, networks, routers and nodes share their names."""

import json
import re
from itertools import pairwise
from types import SimpleNamespace

import pytest

from tests.support.differential.edits.routing import connect_tenant
from tests.support.differential.generator import Generator
from vswitchctl.changes.declared.view import declared_plan
from vswitchctl.changes.feature_hooks import HostChange
from vswitchctl.features.conntrack.plan import HOOKS
from vswitchctl.features.conntrack.plan_connections import find_abandoned_networks
from vswitchctl.model.state.intent import Stored
from vswitchctl.topology.load import load_text
from vswitchctl.topology.queries.tenants import extract_tenant_part


class UniqueNames(Generator):
    def name_network(self, shared):
        return f"{shared}--network"

    def name_node(self, shared):
        return f"{shared}--node"


def with_shared_names(text):
    return re.sub("--(network|node)", "", text)


def list_answers(old_text, new_text):
    """Yield each answer with its subject. The answer is a text."""
    old, new = (load_text(text) for text in (old_text, new_text))
    before, after = (Stored(document.require(), 1, {}, document.sources) for document in (old, new))
    change = HostChange(before, after, SimpleNamespace(host="hv1"))
    rewiring = change.rewiring
    yield "findings", [finding.message for finding in new.findings]
    yield "plan", declared_plan(before, after).model_dump_json()
    yield "interruptions", [one.message for one in rewiring.interruptions()]
    yield "cuts", HOOKS.cuts(change)
    yield "abandoned", sorted(find_abandoned_networks(rewiring))
    for name in ("touched", "renamed_networks", "removed_leaves", "rerouted", "diverted", "disturbed"):
        yield name, sorted(getattr(rewiring, name))
    for tenant in after.topology.tenants:
        part = extract_tenant_part(after.topology, tenant)
        yield f"objects of {tenant}", part and sorted(part.entities)


@pytest.mark.parametrize("seed", range(6))
def test_the_answers_are_those_for_unique_names(seed):
    generator = UniqueNames(seed)
    texts = []
    for _ in range(4):
        generator.change()
        texts.append(json.dumps(generator.document))
    # Then a router connects a tenant or stops doing so, beside an idle network with that tenant's name.
    idle = generator.name_network("guest")
    if idle not in generator.document["networks"]:
        generator.document["networks"][idle] = {"tenant": "site", "subnets": ["10.99.0.0/24"]}
        for _ in range(2):
            generator.edit(connect_tenant)
            texts.append(json.dumps(generator.document))
        del generator.document["networks"][idle]
        texts.append(json.dumps(generator.document))
    for old, new in pairwise(texts):
        shared = dict(list_answers(with_shared_names(old), with_shared_names(new)))
        for subject, answer in list_answers(old, new):
            assert str(shared[subject]) == with_shared_names(str(answer)), subject
