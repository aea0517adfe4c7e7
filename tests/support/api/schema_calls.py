"""Calls that schemathesis makes up from the OpenAPI document, sent to a unix socket.

Of each answer must hold: no error of the server, and a status, headers, media type and body of the document.
"""

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any, Final

import httpx
import jsonschema
import requests
import schemathesis
from hypothesis import assume
from hypothesis import strategies as st
from schemathesis.generation.modes import GenerationMode
from schemathesis.specs.openapi.checks import (
    content_type_conformance,
    negative_data_rejection,
    response_headers_conformance,
    response_schema_conformance,
    status_code_conformance,
)

NDJSON: Final = "application/x-ndjson"
EVENTS: Final = "text/event-stream"

LONGEST_URL: Final = 60_000
"""Characters; httpx sends none that are much longer."""

FRAMING_HEADERS: Final = ("content-length", "transfer-encoding")

SECONDS: Final = {"wait": 0.05, "window": 0.05, "timeout": 0.05}
"""Query parameters that make an answer take its time, and how long it may."""


_PATH: Final = re.compile(r"(?:/([a-z-]+))?/\{([a-z_]+)\}")


@dataclass
class Made:
    """A case, and whether it is as schemathesis made it."""

    case: Any
    pristine: bool = True

    def put(self, place: str, name: str, value: Any) -> None:
        held = dict(getattr(self.case, place) or {})
        setattr(self.case, place, {**held, name: value})
        self.pristine = False

    def leave_out(self, name: str) -> None:
        self.case.query = {key: value for key, value in self.case.query.items() if key != name}
        self.pristine = False


@dataclass(frozen=True)
class Asker:
    """document: of the API. bodies: by operation. known: values that lead to something there, by the name
    of a parameter of the query, or by what stands before one of the path: 'acls' of `/acls/{name}`.
    A parameter that follows another one in the path goes by its own name.

    unready: calls that may be answered 503 `not-ready`, because what they ask is not on this host.
    """

    document: dict[str, Any]
    http: httpx.Client
    known: Mapping[str, Sequence[Any]] = field(default_factory=dict)
    bodies: Mapping[str, Sequence[Any]] = field(default_factory=dict)
    unready: frozenset[str] = frozenset()

    def _operation(self, operation_id: str) -> Any:
        # At the unix socket a token is not needed, and not looked at.
        bare = json.loads(json.dumps(self.document))
        for methods in bare["paths"].values():
            for operation in methods.values():
                del operation["security"]
        return schemathesis.openapi.from_dict(bare).find_operation_by_id(operation_id)

    def plain(self, operation_id: str) -> Made:
        """The call that asks for no more than it must, with values that lead to something."""
        operation = self._operation(operation_id)
        path = {name: self.known[noun][0] for noun, name in _path_parameters(operation)}
        query = {one.name: self.known[one.name][0] for one in operation.query if one.is_required}
        bodies = self.bodies.get(operation_id)
        body = {"body": bodies[0], "media_type": "application/json"} if bodies else {}
        case = operation.Case(path_parameters=path, query=query, **body)
        made = Made(case, pristine=False)
        _bound(made)
        return made

    def cases(self, operation_id: str) -> st.SearchStrategy[Made]:
        """Cases of an operation: valid by the document and not; half with nothing but what is known."""
        operation = self._operation(operation_id)
        good = operation.as_strategy(generation_mode=GenerationMode.POSITIVE)
        bad = operation.as_strategy(generation_mode=GenerationMode.NEGATIVE)
        in_path = {name: self.known[noun] for noun, name in _path_parameters(operation) if noun in self.known}
        in_query = [one.name for one in operation.query if one.name in self.known]
        bodies = self.bodies.get(operation_id)

        @st.composite
        def named(draw: st.DrawFn) -> Made:
            # One made-up name is enough for a 404, so some cases have none.
            plain = draw(st.booleans())
            made = Made(draw(good if plain else st.one_of(good, bad)))
            for name, values in in_path.items():
                if plain or draw(st.integers(0, 2)):
                    made.put("path_parameters", name, draw(st.sampled_from(values)))
            for name in in_query:
                what = draw(st.sampled_from(["known", "left out", *([] if plain else ["as made"])]))
                if what == "known":
                    made.put("query", name, draw(st.sampled_from(self.known[name])))
                elif what == "left out" and name in (made.case.query or {}):
                    made.leave_out(name)
            if bodies and draw(st.integers(0, 2)):
                made.case.body, made.pristine = draw(st.sampled_from(bodies)), False
            _bound(made)
            return made

        return named()

    def ask(self, made: Made) -> httpx.Response:
        """The answer; of events, which have no end, their beginning."""
        kwargs = made.case.as_transport_kwargs(base_url="http://api")
        wanted = {name: value for name, value in kwargs.items() if name not in ("timeout", "verify")}
        sent = requests.Request(**wanted).prepare()
        assume(len(sent.url or "") <= LONGEST_URL)
        # HTTP has no blanks around a value, and httpx sends none.
        headers = {name: value.strip() for name, value in sent.headers.items()}
        # A case can make up these headers too, but httpx must choose how it frames the body.
        headers = {name: value for name, value in headers.items() if name.lower() not in FRAMING_HEADERS}
        request = self.http.build_request(
            sent.method or "", sent.url or "", headers=headers, content=sent.body
        )
        answer = self.http.send(request, stream=True)
        if _media_type(answer) == EVENTS:
            first = next(answer.iter_raw(), b"")
            answer.close()
            answer = httpx.Response(
                answer.status_code, headers=answer.headers, content=first, request=request
            )
            answer.elapsed = timedelta()
        else:
            answer.read()
        return answer

    def check(self, made: Made, answer: httpx.Response) -> None:
        """Raises AssertionError, or schemathesis' FailureGroup, with the call and its answer."""
        case = made.case
        said = f"{case.method} {answer.request.url}\n{answer.status_code} {answer.text[:2000]}"
        if answer.status_code >= 500:
            assert case.operation.definition.raw["operationId"] in self.unready, said
            assert answer.status_code == 503, said
            assert answer.json()["type"] == "urn:vswitchctl:problem:not-ready", said
            assert answer.headers["retry-after"].isdecimal(), said
        checks = [status_code_conformance, content_type_conformance, response_headers_conformance]
        # In a query an empty text, an empty list and none are one, so what was not valid may have become so.
        if made.pristine and not any(value in ("", None, []) for value in (case.query or {}).values()):
            checks.append(negative_data_rejection)
        if _media_type(answer) not in (EVENTS, NDJSON):
            checks.append(response_schema_conformance)
        case.validate_response(answer, checks=checks)
        if _media_type(answer) == NDJSON:
            self._check_lines(case, answer)
        if answer.status_code >= 400:
            assert answer.headers["content-type"] == "application/problem+json", said
            assert answer.json()["status"] == answer.status_code, said

    def _check_lines(self, case: Any, answer: httpx.Response) -> None:
        """Each is a document of its own, which schemathesis does not know of."""
        raw = case.operation.definition.raw["responses"]["200"]["content"][NDJSON]["schema"]
        problem = {"$ref": "#/components/schemas/Problem"}
        schema = {"anyOf": [raw, problem], "components": self.document["components"]}
        validator = jsonschema.Draft202012Validator(schema)
        for line in filter(None, answer.text.split("\n")):
            validator.validate(json.loads(line))


def operations(document: dict[str, Any]) -> Iterator[tuple[str, str]]:
    """Method and id of every operation."""
    for methods in document["paths"].values():
        for method, operation in methods.items():
            yield method, operation["operationId"]


def _path_parameters(operation: Any) -> list[tuple[str, str]]:
    """Return the key in `Asker.known` and the name of each parameter in the path."""
    return [(noun or name, name) for noun, name in _PATH.findall(operation.path)]


def _bound(made: Made) -> None:
    """What would take its time takes little: a stream, a wait, a window."""
    names = {one.name for one in made.case.operation.query}
    for name, most in SECONDS.items():
        given = (made.case.query or {}).get(name)
        if name in names and (_number(given) > most or (given is None and name != "wait")):
            made.put("query", name, most)


def _number(value: Any) -> float:
    try:
        return float(value)
    except TypeError, ValueError:
        return 0.0


def _media_type(answer: httpx.Response) -> str:
    return str(answer.headers.get("content-type", "")).partition(";")[0]
