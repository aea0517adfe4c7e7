"""Turn error responses of a daemon's API (problem documents, RFC 9457) back into exceptions."""

import json
import re
import zlib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import IO, Any, Protocol

from pydantic import ValidationError

from vswitchctl.errors import (
    Conflict,
    ConsentRequired,
    Forbidden,
    InternalError,
    InvalidTopology,
    NotFound,
    Outdated,
    RetryableError,
    Unreachable,
    UserError,
    VswitchctlError,
)
from vswitchctl.model.views.api_requests import UNREACHABLE_HOSTS_HEADER
from vswitchctl.model.views.common import Problem
lazy from vswitchctl.model.views.warnings import WarningView
lazy from vswitchctl.topology.document import Finding

_ERRORS: dict[str, type[VswitchctlError]] = {
    "not-found": NotFound,
    "conflict": Conflict,
    "forbidden": Forbidden,
    "precondition-failed": Outdated,
    "user-error": UserError,
    "invalid-request": UserError,
    "not-ready": RetryableError,
    "too-many-requests": RetryableError,
    "internal-error": InternalError,
}


class HostUnreachable(Unreachable):
    """Another host's daemon cannot be asked. The message names that host."""


# Another host may be compromised, so each JSON document and each whole reply has a size limit.
MAX_LINE_BYTES = 2**27
MAX_REPLY_BYTES = 2**30


@dataclass(frozen=True)
class Reply:
    """One page of a list that was requested from another host's API.

    `cursor` identifies the next page, and is None on the last page.
    """

    content: IO[bytes]
    cursor: str | None

    def lines(self) -> Iterator[bytes]:
        """Yield the lines of the HTTP response body. Each line is a JSON document.

        Raises Unreachable if the body is damaged, or too large after it is unpacked.
        """
        total = 0
        with self.content:
            try:
                while line := self.content.readline(MAX_LINE_BYTES):
                    total += len(line)
                    if len(line) == MAX_LINE_BYTES or total > MAX_REPLY_BYTES:
                        raise Unreachable("the reply of the host is too large", "request less data")
                    yield line
            except (OSError, EOFError, zlib.error) as error:
                raise Unreachable(f"the reply of the host is damaged: {error}") from error


class HttpResponse(Protocol):
    """The attributes that an HTTP response must have, whichever HTTP client returned it."""

    @property
    def status_code(self) -> int: ...
    @property
    def headers(self) -> Mapping[str, str]: ...
    @property
    def content(self) -> bytes: ...


def error_from_response(response: HttpResponse) -> VswitchctlError:
    """Convert an HTTP error response that contains a problem document into an exception."""
    try:
        problem = Problem.model_validate_json(response.content)
    except ValidationError:
        return InternalError(
            f"the daemon replied with HTTP status {response.status_code} and gave no reason",
            "see the log of the daemon",
        )
    return error_from_problem(problem)


def error_from_problem(problem: Problem) -> VswitchctlError:
    """Convert a problem document (RFC 9457) into the matching exception."""
    kind = problem.type.rpartition(":")[2]
    if kind == "invalid-topology":
        return InvalidTopology(tuple(_parse_finding(item) for item in problem.findings))
    if kind == "consent-required":
        harms = (WarningView.model_validate(item) for item in problem.findings if "code" in item)
        return ConsentRequired(problem.detail, problem.remedy, tuple(harms))
    texts = [f"{item.get('path', '')}: {item.get('message', '')}" for item in problem.findings]
    message = " · ".join([problem.detail or problem.title, *texts])
    # Treat every HTTP 404 as NotFound, whatever error type the reply names.
    if problem.status == 404:
        return NotFound(message, problem.remedy)
    # A valid request can time out on an overloaded daemon, so the client may retry (RFC 9110, 15.5.9).
    if problem.status == 408:
        return RetryableError(message, problem.remedy)
    fallback_class = UserError if problem.status < 500 else InternalError
    error_class = _ERRORS.get(kind, fallback_class)
    return error_class(message, problem.remedy)


def _parse_finding(item: dict[str, Any]) -> object:
    try:
        return Finding(**item)
    except TypeError:
        return item.get("message", item)


# Each entry is a JSON string with an optional reason, for example: "hv2";reason="the request timed out"
_UNREACHABLE_HOST_PATTERN = re.compile(r'("(?:[^"\\]|\\.)*")(?:;reason=("(?:[^"\\]|\\.)*"))?')


def unreachable_hosts(response: HttpResponse) -> dict[str, str]:
    """Parse the Unreachable-Hosts header, which names the hosts whose data is missing from a response.

    The result maps each host to the reason, or to an empty string if the header gives no reason.
    """
    matches = _UNREACHABLE_HOST_PATTERN.findall(response.headers.get(UNREACHABLE_HOSTS_HEADER, ""))
    return {json.loads(host): json.loads(reason or '""') for host, reason in matches}


def find_cause[E: BaseException](error: BaseException | None, kind: type[E]) -> E | None:
    """Search an exception and its causes for the first exception of type `kind`.

    An OSError matches only if it has an errno.
    """
    while error is not None:
        if isinstance(error, kind) and not (isinstance(error, OSError) and error.errno is None):
            return error
        error = error.__cause__ or error.__context__
    return None
