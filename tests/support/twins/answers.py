"""Ask a site a question, and compare the answers of the sites without their origin."""

import json
import re
import shlex
from collections.abc import Iterator, Mapping
from random import Random
from typing import Any, NamedTuple

from tests.support.twins.design import NAME, Origin, Vm, write_file
from tests.support.twins.questions import Question
from tests.support.twins.site import Site

_VOLATILE = {
    *("packets", "bytes", "dropped", "age", "time", "uuid", "since", "seconds"),
    *("first_reply_ms", "round_trips_ms", "round_trip_ms", "observations", "read_at"),
}
"""Two runs of one site differ in these fields too."""

_COUNTER = re.compile(r"(rx|tx)_|dropped_|.*_per_second")

_VARIABLE_TEXT = re.compile(r"/tmp/\w+/\w+\.yaml(:\d+)?|vt-hv-\w+")
"""Each site has its own file and its own host name."""

_MACHINERY = re.compile(r"virbr0|dhcp\w+-\w+|edge-(exit|transit)")
"""The parts by which an origin provides DHCP and the way out. A row about one of them is left out."""

_SUBJECTS = ("name", "entity", "network", "port", "peer", "device", "a", "b", "source", "target")
"""These fields say what a row is about."""

_SHOWN_FACTS = 4


class Answer(NamedTuple):
    """`asked` is the question with the site's own words in it."""

    asked: str
    is_refused: bool
    content: Any


def list_spellings(site: Site, vm: Vm) -> list[str]:
    names = [vm.name, vm.end(site.origin), f"{NAME}/{vm.name}"]
    return [*names, vm.address, f"{vm.address}/24", vm.mac, site.taps.get(vm.name, vm.name)]


def _choose_words(site: Site, question: Question) -> dict[str, object]:
    """Return the words for the placeholders. The seed gives each question its own spellings."""
    design = site.design
    random = Random(f"{design} {question.text} {site.has_rules}")
    words: dict[str, object] = {vm.name: random.choice(list_spellings(site, vm)) for vm in design.vms}
    next_file = site.host.directory / "next.yaml"
    next_file.write_text(write_file(design, site.origin, denied=23))
    return words | {
        "denied": design.denied,
        "published": design.published,
        "file": site.file,
        "next_file": next_file,
    }


def ask(site: Site, question: Question) -> Answer:
    words = _choose_words(site, question)
    asked = question.text.format_map(words)
    if question.is_route:
        return _ask_route(site, asked, _fill_body(site, question.body, words))
    done = site.stack.call(*shlex.split(asked), "--json")
    documents = list(_parse_documents(done.stdout or done.stderr))
    content = documents[0] if len(documents) == 1 else documents
    return Answer(asked, isinstance(content, dict) and "error" in content, content)


def _parse_documents(text: str) -> Iterator[Any]:
    """Yield each JSON document of an output, because a stream has several."""
    while text := text.lstrip():
        document, end = json.JSONDecoder().raw_decode(text)
        yield document
        text = text[end:]


def _fill_body(site: Site, body: Any, words: Mapping[str, object]) -> Any:
    if body == "{document}":
        return site.stack.get(f"/topologies/{NAME}/history/{1 + site.has_rules}")
    text = re.sub(r"\{(\w+)\}", lambda found: str(words[found[1]]), json.dumps(body))
    return json.loads(text)


def _ask_route(site: Site, asked: str, body: Any) -> Answer:
    method, path = asked.split()
    with site.stack.http() as http:
        reply = http.request(method, path, json=body)
    return Answer(f"{asked} {body or ''}".strip(), reply.is_error, reply.json())


def find_differences(question: Question, answers: Mapping[Origin, Answer]) -> Iterator[str]:
    """Describe each answer that is wrongly refused, or that differs from the first."""
    for origin, answer in answers.items():
        if answer.is_refused != question.is_refused:
            yield f"{answer.asked}: the {origin} site answers {str(answer.content)[:300]}"
    comparable = {
        origin: set(_list_facts(_narrow(question, origin, answer)))
        for origin, answer in answers.items()
        if answer.is_refused == question.is_refused
    }
    first, *others = comparable or [None]
    for origin in others:
        facts = comparable[first], comparable[origin]
        if origin is Origin.CLIENT:
            facts = _with_plain_names(facts[0]), _with_plain_names(facts[1])
        expected = sorted(facts[0] - facts[1])
        actual = sorted(facts[1] - facts[0])
        if expected or actual:
            difference = f"only {first} has {_shorten(expected)}, and only {origin} {_shorten(actual)}"
            yield f"{answers[origin].asked}: {difference}"


def _with_plain_names(facts: set[str]) -> set[str]:
    """Write 'web' for that machine's interface, which a file and an answer spell differently for a client."""
    interface = rf"({NAME}/)?(web|db)(:eth0|(:[0-9a-f]{{2}}){{6}})?"
    return {re.sub(interface, r"\2", fact) for fact in facts}


def _shorten(facts: list[str]) -> str:
    return f"({'; '.join(facts[:_SHOWN_FACTS])}{'; ...' * (len(facts) > _SHOWN_FACTS)})"


def _narrow(question: Question, origin: Origin, answer: Answer) -> Any:
    content = _without_origin(answer.content, _VOLATILE.union(question.without.split()))
    if answer.is_refused:
        return content
    if not isinstance(content, list):
        return _select_fields(question, content)
    rows = [row for row in content if not question.where or question.where.items() <= row.items()]
    if not rows and (question.where or question.only):
        return f"no row to compare in the {origin} site"  # This differs from every other answer.
    return [_select_fields(question, row) for row in rows]


def _select_fields(question: Question, row: Any) -> Any:
    return {key: row[key] for key in question.only.split()} if question.only else row


def _without_origin(value: Any, omitted: set[str]) -> Any:
    match value:
        case dict():
            kept = (key for key in value if key not in omitted and not _COUNTER.match(key))
            return {key: _without_origin(value[key], omitted) for key in kept}
        case list():
            return [_without_origin(item, omitted) for item in value if not _is_machinery(item)]
        case str():
            return _VARIABLE_TEXT.sub("*", value)
        case _:
            return value


def _is_machinery(item: Any) -> bool:
    subjects = [item.get(key) for key in _SUBJECTS] if isinstance(item, dict) else [item]
    return any(isinstance(subject, str) and _MACHINERY.search(subject) for subject in subjects)


def _list_facts(value: Any, path: str = "") -> Iterator[str]:
    """Yield a line for each value. A row is known by its subject, because the order of rows may differ."""
    match value:
        case dict() if value:
            for key, item in value.items():
                yield from _list_facts(item, f"{path}.{key}")
        case list() if value:
            for item in value:
                yield from _list_facts(item, f"{path}[{_identify(item)}]")
        case _:
            yield f"{path} = {value!r}"


def _identify(row: Any) -> str:
    if not isinstance(row, dict):
        return ""
    name = next((row[key] for key in ("name", "endpoint", "interface", "entity", "mac") if row.get(key)), "")
    details = (row.get(key) for key in ("kind", "rule", "generation", "direction"))
    return " ".join(map(str, filter(None, (name, *details))))
