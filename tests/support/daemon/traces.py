"""Requests a trace from the REST API of a running stack."""

from typing import Any

from tests.support.daemon.stack import Stack


def traced(stack: Stack, source: str, to: str, **asked: object) -> dict[str, Any]:
    """By REST, as `curl --unix-socket` would."""
    with stack.http() as http:
        answer = http.post("/trace", json={"source": source, "to": to, **asked})
        assert answer.status_code == 200, answer.text
        return dict(answer.json())
