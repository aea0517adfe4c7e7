"""HTTP transport to the daemon, by unix socket or TLS: timeouts, retries, and errors with remedies."""

from __future__ import annotations

import errno
import ssl
import time
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self, TypeVar, cast

from pydantic import BaseModel, TypeAdapter, ValidationError

from vswitchctl.cli.common import local_http
from vswitchctl.cli.common.local_http import NotReached, Reply
from vswitchctl.cli.common.plain_client import (
    ANSWER_SECONDS,
    BYTES_PER_SECOND,
    EMPTY,
    YAML,
    YamlFile,
    condition,
)
from vswitchctl.cli.common.rate_limit import RETRY_TIMEOUT, pause
from vswitchctl.cli.common.remote import Remote
from vswitchctl.cluster.api_errors import cause, errno_of, error_in, error_of, unreachable_hosts
from vswitchctl.errors import InternalError, Unreachable, UserError, VswitchctlError
from vswitchctl.model.views.common import Problem
from vswitchctl.plurals import counted

if TYPE_CHECKING:
    import httpx

Answer = Reply | Any
"""Of this machine's daemon, or httpx's own, which has the same attributes."""

V = TypeVar("V", bound=BaseModel)


class Transport:
    """Calls to the daemon. Each raises Unreachable where it does not answer."""

    def __init__(
        self, where: Path | Remote, host: str | None = None, missing: dict[str, str] | None = None
    ) -> None:
        """where: the daemon's unix socket, or a daemon elsewhere; of that, raises UserError.

        host: answers in its place. missing: is given the hosts that are missing in an answer, and why.
        """
        self._where = where
        self._missing = {} if missing is None else missing
        self._query = {} if host is None else {"host": host}
        self._http: httpx.Client | None = None
        if isinstance(where, Remote):
            from vswitchctl.cli.common.remote_http import connection

            self._http = connection(where, ANSWER_SECONDS)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if self._http is not None:
            self._http.close()

    @contextmanager
    def call(
        self,
        method: str,
        path: str,
        query: Mapping[str, Any] = EMPTY,
        headers: Mapping[str, str] = EMPTY,
        content: bytes = b"",
        silence: float = ANSWER_SECONDS,
    ) -> Iterator[Answer]:
        """The answer, whose body is still to be read. query: None is left out."""
        asked = {name: value for name, value in {**self._query, **query}.items() if value is not None}
        until = time.monotonic() + RETRY_TIMEOUT
        with self.reaching(silence):
            while True:
                with self._once(method, path, asked, headers, content, silence) as answer:
                    seconds = pause(answer.status_code, answer.headers, until)
                    if seconds is None:
                        self._missing.update(unreachable_hosts(answer))
                        yield answer
                        return
                time.sleep(seconds)

    def _once(
        self,
        method: str,
        path: str,
        query: Mapping[str, Any],
        headers: Mapping[str, str],
        content: bytes,
        silence: float,
    ) -> AbstractContextManager[Answer]:
        if isinstance(self._where, Path):
            return local_http.call(self._where, method, path, query, headers, content, silence)
        from vswitchctl.cli.common import remote_http

        given = {"params": query, "headers": headers, "content": content, "timeout": silence}
        return remote_http.call(cast("httpx.Client", self._http), method, path, **given)

    def one(
        self, method: str, path: str, kind: type[V], body: BaseModel | YamlFile | None = None, /, **query: Any
    ) -> V:
        return self.parsed(self.send(method, path, body, query).content, kind)

    def list(self, path: str, kind: type[V], /, **query: Any) -> tuple[V, ...]:
        content = self.send("GET", path, None, query).content
        try:
            return TypeAdapter(tuple[kind, ...]).validate_json(content)  # type: ignore[valid-type]
        except ValidationError as error:
            raise self.strange(error) from error

    def stream(
        self, method: str, path: str, kind: type[V], body: BaseModel | None = None, /, **query: Any
    ) -> Iterator[V]:
        """Views as they come, one a line. Raises what the daemon does, in the middle, too."""
        content = b"" if body is None else body.model_dump_json().encode()
        headers = {} if body is None else {"content-type": "application/json"}
        with self.call(method, path, query, headers, content) as answer:
            if answer.is_error:
                answer.read()
                raise error_of(answer)
            for line in answer.iter_lines():
                if line:
                    yield self._line(line, kind)

    def _line(self, line: str, kind: type[V]) -> V:
        """A line of a stream, which a problem may end."""
        try:
            return kind.model_validate_json(line)
        except ValidationError as error:
            try:
                problem = Problem.model_validate_json(line)
            except ValidationError:
                raise self.strange(error) from error
            raise error_in(problem) from error

    def parsed(self, content: bytes, kind: type[V]) -> V:
        try:
            return kind.model_validate_json(content)
        except ValidationError as error:
            raise self.strange(error) from error

    def send(
        self,
        method: str,
        path: str,
        body: BaseModel | YamlFile | None = None,
        query: Mapping[str, Any] = EMPTY,
    ) -> Answer:
        """query: None is left out; `expected` becomes a condition (If-Match)."""
        given = {name: value for name, value in query.items() if value is not None}
        headers = condition(given.pop("expected", None))
        content = b""
        if isinstance(body, YamlFile):
            given["file"], content = body
            headers["Content-Type"] = YAML
        elif body is not None:
            content = body.model_dump_json(exclude_unset=True).encode()
            headers["Content-Type"] = "application/json"
        silence = (
            ANSWER_SECONDS
            + given.get("wait", 0.0)
            + given.get("window", 0.0)
            + len(content) / BYTES_PER_SECOND
        )
        with self.call(method, path, given, headers, content, silence) as answer:
            answer.read()
            if answer.is_error:
                raise error_of(answer)
            return answer

    @contextmanager
    def reaching(self, silence: float) -> Iterator[None]:
        """Turn connection failures into errors with remedies. silence: the timeout, for the message."""
        try:
            yield
        except NotReached as error:
            raise self._no_connection(error) from error
        except TimeoutError as error:
            raise self.silent(silence) from error
        except ConnectionError as error:
            raise self.gone() from error

    def _no_connection(self, error: Exception) -> VswitchctlError:
        number = errno_of(error)
        if isinstance(self._where, Remote):
            return _not_reached(self._where, error)
        if self._where.exists() and not self._where.is_socket():
            return UserError(
                f"{self._where} is not a socket", "give the path of the daemon's API socket with --socket"
            )
        if number in (errno.EACCES, errno.EPERM):
            return UserError(
                f"permission denied for the daemon's socket {self._where}",
                "run the command as root: sudo vswitchctl ...",
            )
        if number in (errno.ENOENT, errno.ECONNREFUSED):
            return Unreachable(
                f"cannot connect to the daemon at {self._where}",
                "to start the daemon, run: sudo vswitchctl up",
            )
        return UserError(
            f"cannot use the path {self._where} as the daemon's socket: {error}",
            "check the value of --socket",
        )

    def silent(self, seconds: float) -> Unreachable:
        return Unreachable(
            f"the daemon at {self._where} did not reply within {counted(round(seconds), 'second')}",
            "check the daemon's log",
        )

    def gone(self) -> Unreachable:
        return Unreachable(
            f"the daemon at {self._where} closed the connection before the reply was complete",
            "check the daemon's log, and if the daemon has stopped, run: sudo vswitchctl up",
        )

    def strange(self, error: ValidationError) -> InternalError:
        return InternalError(
            (
                f"the daemon at {self._where} replied in a format that this version of vswitchctl cannot "
                f"read ({counted(error.error_count(), 'difference')})"
            ),
            (
                "check that the command and the daemon have the same version, and restart the daemon after "
                "an upgrade"
            ),
        )


def _not_reached(remote: Remote, error: Exception) -> VswitchctlError:
    refused = cause(error, ssl.SSLCertVerificationError)
    if refused is not None:
        known = remote.ca_file or "the system's CA certificates"
        return UserError(
            f"cannot verify the certificate of the daemon at {remote} with {known}: {refused.verify_message}",
            (
                "give the daemon's ca.crt with --ca-file, and use a name or address from the daemon's "
                "certificate in --url"
            ),
        )
    if cause(error, ssl.SSLError) is not None:
        return UserError(
            f"the TLS handshake with the server at {remote} failed: {error}", "check the value of --url"
        )
    return Unreachable(
        f"cannot connect to the daemon at {remote}: {error}",
        "check the value of --url and the daemon's api_listen setting",
    )
