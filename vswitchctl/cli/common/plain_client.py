"""The calls of an apply, and of a node's removal, to this machine's daemon, with answers as plain data.

The typed client, and the libraries that check its answers, take longer to load than the daemon takes for a
changed rule. So they are loaded for other calls, and for errors.
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from http import HTTPStatus
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple, Self
from urllib.parse import quote

from vswitchctl.cli.common.local_http import NotReached, Reply, call
from vswitchctl.errors import NotFound
from vswitchctl.time_scale import scaled

if TYPE_CHECKING:
    from vswitchctl.cli.common.client import Client

ANSWER_SECONDS = scaled(60.0)
"""Timeout of an answer: a plan of 100,000 flows takes seconds, streams repeat in 5 s."""

BYTES_PER_SECOND = 50_000
"""What a loaded machine reads, checks and stores of a document at the least: 10,000 endpoints are 3 MB."""

YAML: Final = "application/yaml"
EMPTY: Final[Mapping[str, Any]] = {}

PLAN: Final = frozenset(
    {"topology", "generation", "changes", "flows", "warnings", "foreign", "addresses", "findings"}
)
OPERATION: Final = frozenset(
    {"id", "topology", "kind", "generation", "state", "step", "done", "total", "errors", "seconds", "hosts"}
)
"""Fields that an apply reads. Where an older daemon lacks one, the typed client knows its default."""


class YamlFile(NamedTuple):
    """A topology file that the daemon reads. name: for the lines of findings."""

    name: str
    content: bytes


class Answer(dict[str, Any]):
    """A JSON object whose fields are attributes, as those of a view are."""

    def __getattr__(self, name: str) -> Any:
        try:
            return self[name]
        except KeyError:
            raise AttributeError(name) from None


class PlainClient:
    """Has the methods of `Client`: those of an apply are its own, the others are of a typed client."""

    def __init__(self, where: Path, typed: Callable[[], Client]) -> None:
        self._where = where
        self._make_typed = typed
        self._made: Client | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if self._made is not None:
            self._made.__exit__()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._typed, name)

    @property
    def _typed(self) -> Client:
        if self._made is None:
            self._made = self._make_typed()
        return self._made

    def plan(self, document: object, *, flows: bool = False, impact: bool = False) -> Any:
        """See `Client.plan`."""
        content = None
        if isinstance(document, YamlFile) and not flows and not impact:
            content = self._send("POST", "/topologies:plan", document)
        if content is None:
            return self._typed.plan(document, flows=flows, impact=impact)  # type: ignore[arg-type]
        found = _answer(content, PLAN)
        if found is not None:
            return found
        from vswitchctl.model.views.plan import PlanView

        return self._typed.parsed(content, PlanView)

    def apply(self, document: object, *, name: str = "", **given: int | None) -> Any:
        """See `Client.apply`. given: expected_generation and confirm."""
        content = None
        if isinstance(document, YamlFile):
            query = {"confirm": given.get("confirm")}
            unchanged = condition(given.get("expected_generation"))
            content = self._send("PUT", f"/topologies/{quote(name, safe='')}", document, query, unchanged)
        if content is None:
            return self._typed.apply(document, name=name, **given)  # type: ignore[arg-type]
        return self._operation(content)

    def change_node(self, topology: str, name: str, document: object, **given: Any) -> Any:
        """See `Client.change_node`."""
        content = None
        if document is None and not any(given.values()):
            path = f"/topologies/{quote(topology, safe='')}/nodes/{quote(name, safe='')}"
            with suppress(NotFound):  # the typed client names what is like it
                content = self._send("DELETE", path)
        if content is None:
            return self._typed.change_node(topology, name, document, **given)  # type: ignore[arg-type]
        return self._operation(content)

    def events(self, operation_id: str, seconds: float) -> Iterator[Any]:
        """See `Client.events`."""
        deadline, state = time.monotonic() + seconds, "running"
        path = f"/operations/{quote(operation_id, safe='')}/events"
        try:
            with self._call("GET", path, {"wait": seconds}) as answer:
                for line in answer.iter_lines():
                    view = self._operation(line.encode())
                    state = view.state
                    yield view
        except NotReached:  # the typed client asks again, and names the remedy
            yield from self._typed.events(operation_id, seconds)
            return
        if state == "running" and time.monotonic() < deadline:
            raise self._typed.gone()

    def faults(self) -> Any:
        """See `Client.faults`."""
        content = self._send("GET", "/health", query={"faults": "true"})
        return self._typed.faults() if content is None else json.loads(content, object_hook=Answer)

    def _operation(self, content: bytes) -> Any:
        found = _answer(content, OPERATION)
        if found is not None:
            return found
        from vswitchctl.cluster.api_errors import error_in
        from vswitchctl.model.views.common import Problem
        from vswitchctl.model.views.operations import OperationView

        if _answer(content, {"status", "type"}) is not None:  # it ends a stream
            raise error_in(self._typed.parsed(content, Problem))
        return self._typed.parsed(content, OperationView)

    def _send(
        self,
        method: str,
        path: str,
        file: YamlFile | None = None,
        query: Mapping[str, object] = EMPTY,
        headers: Mapping[str, str] = EMPTY,
    ) -> bytes | None:
        """The answer; None where the typed client has to ask again. Raises what the daemon refuses."""
        given = {name: value for name, value in query.items() if value is not None}
        content = b""
        if file is not None:
            given["file"], content = file
            headers = {**headers, "Content-Type": YAML}
        try:
            with self._call(method, path, given, headers, content) as answer:
                # Refused by the rate limit before it was read.
                return None if answer.status_code == HTTPStatus.TOO_MANY_REQUESTS else answer.read()
        except NotReached:
            return None

    @contextmanager
    def _call(
        self,
        method: str,
        path: str,
        query: Mapping[str, object],
        headers: Mapping[str, str] = EMPTY,
        content: bytes = b"",
    ) -> Iterator[Reply]:
        """An answer that is no error but that of the rate limit. Raises NotReached, and as `Client`."""
        silence = ANSWER_SECONDS + len(content) / BYTES_PER_SECOND
        try:
            with call(self._where, method, path, query, headers, content, silence) as answer:
                if answer.is_error and answer.status_code != HTTPStatus.TOO_MANY_REQUESTS:
                    from vswitchctl.cluster.api_errors import error_of

                    raise error_of(answer)
                yield answer
        except NotReached:
            raise
        except (TimeoutError, ConnectionError) as error:
            with self._typed.reaching(silence):
                raise error from None


def condition(generation: int | None) -> dict[str, str]:
    """Headers of a write that is made for a generation, 0 for 'not stored'; None: for whatever there is."""
    if generation is None:
        return {}
    return {"If-Match": f'"{generation}"'} if generation else {"If-None-Match": "*"}


def _answer(content: bytes, fields: Collection[str]) -> Answer | None:
    """A JSON object; None where it is none, or a field is missing."""
    try:
        found = json.loads(content, object_hook=Answer)
    except ValueError:
        return None
    return found if isinstance(found, Answer) and found.keys() >= set(fields) else None
