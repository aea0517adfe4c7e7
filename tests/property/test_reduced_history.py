"""The history reads only what has changed and judges only the involved objects, with the same results."""

from random import Random

import pytest

from tests.support.differential.draft import list_interfaces
from tests.support.differential.generator import Generator, load
from tests.support.differential.layout import list_nat_addresses, list_places
from tests.support.differential.packets import list_ports
from tests.support.samples.histories import past_of
from vswitchctl.changes.past.ends import Traffic, parse_end
from vswitchctl.changes.past.evaluation import Evaluator
from vswitchctl.reachability.questions import ask
from vswitchctl.reachability.services import PINGS, connection_requests, services
from vswitchctl.reachability.work import Work
from vswitchctl.topology.addresses.automatic import with_chosen_addresses

GENERATIONS = 6
QUESTIONS = 40


@pytest.mark.parametrize("seed", range(12))
def test_the_reduced_generations_give_the_answers_of_the_whole_ones(seed):
    generator = Generator(seed)
    topologies = []
    ends = {"outside"}
    for _ in range(GENERATIONS):
        document = generator.document
        topologies.append(with_chosen_addresses(load(document)))
        ends.update(list_interfaces(document), list_nat_addresses(document))
        ends.update(place.address for place in list_places(document))
        generator.change()
    past = past_of([(topology, {}) for topology in topologies])
    versions = list(past.walk_back())
    read = [version.topology.model_dump_json() for version in reversed(versions)]
    assert read == [topology.model_dump_json() for topology in topologies]

    random = Random(seed)
    verdicts = set()
    for _ in range(QUESTIONS):
        texts = random.sample(sorted(ends), 2)
        port = random.choice(list_ports(generator.protocol))
        wanted = connection_requests(services(generator.protocol, [port]) if port else PINGS)
        traffic = Traffic(*(parse_end(text, topologies[-1]) for text in texts), wanted)
        evaluator = Evaluator(traffic, past.present)
        for version, whole in zip(versions, reversed(topologies), strict=True):
            question = traffic.find_in(whole)
            sides = (question.sender, question.receiver)
            lacks_endpoint = any(end.kind == "interfaces" and not end.interfaces for end in sides)
            expected = "blocked" if lacks_endpoint else ask(whole, question, Work()).verdict
            assert evaluator.evaluate(version).result.verdict == expected, (texts, port, version.entry.number)
            verdicts.add(expected)
    assert "blocked" in verdicts
    assert len(verdicts) > 1
