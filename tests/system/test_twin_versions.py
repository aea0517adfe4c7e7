"""A site gives the same answers with IPv4, with IPv6 and with both, and those agree with real packets.

Set TWIN_SEEDS, as in `TWIN_SEEDS=7,8,9`, to try other sites. `tests/support/twins/versions.py` lists each
difference with its reason.
"""

import json
import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.scenarios.rented_server import HOST, HOST6, PROVIDER, ask, provider, serving
from tests.support.twins.answers import Answer, find_differences
from tests.support.twins.design import HTTP, NAME, Origin, draw_design
from tests.support.twins.questions import ROUTES, Question
from tests.support.twins.versions import (
    DIFFERENT_FIELDS,
    DIFFERENT_QUESTIONS,
    GUESTS,
    HOSTS,
    PORTS,
    ROUTED_BY_PROVIDER,
    SERVERS,
    STACKS,
    Attempt,
    VersionedSite,
    without_version,
)
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

pytestmark = pytest.mark.timeout(scaled(600))

SEEDS = [int(seed) for seed in os.environ.get("TWIN_SEEDS", "1,2").split(",")]

Fates = dict[tuple[Attempt, int], bool]
"""Whether each connection works in each IP version."""


@contextmanager
def running(stack: Stack, site: VersionedSite, file: Path) -> Iterator[None]:
    """Build the site on a host that has a default route only in the site's IP versions."""
    with ExitStack() as cleanup:
        cleanup.enter_context(provider())
        run("ip", "-n", PROVIDER, "route", "add", ROUTED_BY_PROVIDER, "via", HOST6, "dev", "down0")
        for version in {4, 6}.difference(site.versions):
            run("ip", f"-{version}", "route", "delete", "default")
        file.write_text(site.write())
        stack.apply(file)
        cleanup.callback(stack.cli, "destroy", NAME, "--yes")
        for port in PORTS:
            cleanup.enter_context(serving(*GUESTS, PROVIDER, port=port))
        for version in site.versions:
            until(lambda version=version: ask("stranger", SERVERS[version], seconds=1), "the exit works")
        yield


def find_address(site: VersionedSite, end: str, version: int) -> str:
    outer = {"outside": SERVERS, "forward": HOSTS}.get(end)
    return outer[version] if outer else site.address(end, version)


def try_connections(stack: Stack, site: VersionedSite) -> tuple[Fates, list[str]]:
    """Return which connections work, and the traces that say otherwise."""
    fates = {}
    false_answers = []
    for attempt in site.list_attempts():
        for version in site.versions:
            address = find_address(site, attempt.to, version)
            to = attempt.to if attempt.to in GUESTS else address
            request = {"source": attempt.source, "to": to, "port": attempt.port, "version": version}
            with stack.http() as http:
                view = http.post("/trace", json={"protocol": "tcp", **request}).json()
            namespace = {"outside": PROVIDER, "host": HOST}.get(attempt.source, attempt.source)
            source = SERVERS[version] if attempt.source == "outside" else ""
            seconds = 10 if view.get("delivered") else 1
            works = bool(ask(namespace, address, attempt.port, seconds=seconds, source=source))
            fates[attempt, version] = works
            if view.get("delivered") != works:
                said = view.get("sentence") or view["detail"]
                false_answers.append(f"{attempt} {'works' if works else 'fails'} in IPv{version}: {said}")
    return fates, false_answers


def judge_assertions(stack: Stack, site: VersionedSite, fates: Fates, file: Path) -> Iterator[str]:
    """Require that `always` holds exactly if a connection works in all of the site's IP versions."""
    for attempt in site.list_attempts():
        if attempt.source != "web" and attempt[:2] != ("outside", "forward"):
            continue
        source, to, port = attempt._replace(to="web", port=HTTP) if attempt.to == "forward" else attempt
        senders, receivers = (
            end if end == "outside" else {"interface": f"{end}:eth0"} for end in (source, to)
        )
        claim = {"from": senders, "to": receivers, "protocol": "tcp", "ports": port}
        file.write_text(site.write(expect={"always": [claim]}))
        holds = stack.call("validate", str(file)).returncode == 0
        if holds != all(fates[attempt, version] for version in site.versions):
            yield f"always {'holds' if holds else 'fails'} for {attempt}"


def judge_health(stack: Stack) -> Iterator[str]:
    yield from (f"status says: {problem}" for problem in stack.get("/status")["problems"])
    yield from (f"verify says: {one}" for one in stack.get(f"/topologies/{NAME}:verify")["differences"])


def ask_route(stack: Stack, site: VersionedSite, question: Question) -> Answer:
    words = {"{web}": "web", "{db}": "db", "office/db": "db", "203.0.113.5": SERVERS[site.versions[0]]}
    asked = json.dumps([question.text, question.body])
    for placeholder, word in words.items():
        asked = asked.replace(placeholder, word)
    text, body = json.loads(asked)
    method, path = text.split()
    with stack.http() as http:
        reply = http.request(method, path, json=site.describe() if body == "{document}" else body)
    content: Any = json.loads(without_version(site, reply.text))
    return Answer(text, reply.is_error, content)


def compare_answers(answers: dict[str, list[Answer]], questions: list[Question]) -> Iterator[str]:
    omitted = " ".join(DIFFERENT_FIELDS.values())
    for question, *of_stacks in zip(questions, *answers.values(), strict=True):
        narrowed = question._replace(
            without=f"{question.without} {omitted}", is_refused=of_stacks[0].is_refused
        )
        yield from find_differences(narrowed, dict(zip(answers, of_stacks, strict=True)))


def compare_fates(site: VersionedSite, fates: Fates, in_ipv4: Fates) -> Iterator[str]:
    assert set(in_ipv4.values()) == {True, False}
    for (attempt, version), works in fates.items():
        reason = site.explain_difference(attempt) if version == 6 else ""
        if (works != in_ipv4[attempt, 4]) != bool(reason):
            yield f"{attempt} {'works' if works else 'fails'} in IPv{version}"


@pytest.mark.parametrize("seed", SEEDS)
def test_the_ip_version_changes_no_answer(stack: Stack, tmp_path: Path, seed: int) -> None:
    design = draw_design(seed)
    excused = set[str]().union(*DIFFERENT_QUESTIONS.values())
    of_any_guest = (question for question in ROUTES if Origin.DECLARED in question.origins)
    questions = [question for question in of_any_guest if question.text not in excused]
    file = tmp_path / f"{NAME}.yaml"
    faults = []
    fates = {}
    answers = {}
    for name, versions in STACKS.items():
        site = VersionedSite(design, versions, is_public=seed % 2 == 0)
        with running(stack, site, file):
            answers[name] = [ask_route(stack, site, question) for question in questions]
            site = replace(site, has_host_port=4 in versions)  # Only now, so that the lists correspond.
            file.write_text(site.write())
            stack.apply(file)
            fates[name], found = try_connections(stack, site)
            found += judge_assertions(stack, site, fates[name], tmp_path / "asserted.yaml")
            found += judge_health(stack)
        found += compare_fates(site, fates[name], fates["IPv4"])
        faults += [f"in the {name} site, {text}" for text in found]
    faults += compare_answers(answers, questions)
    assert not faults, "\n".join([str(design), *faults])
