"""ETags and conditional requests (RFC 9110 sections 8.8.3 and 13).

An ETag is a topology's generation (version number), such as `"7"`. Replies with runtime state add a hash,
as in `"7;0f3a..."`. Writes compare only the generation.

The intent database checks the condition of a write in the transaction that performs it. The status can change
without a new generation, however. The hash therefore prevents a false `304 Not Modified`.
"""

import hashlib
import re
from http import HTTPStatus
from typing import Annotated, Any, Final, NamedTuple

from fastapi import Depends, Header, Request, Response

from vswitchctl.api.host import Host
from vswitchctl.errors import NotFound, Outdated

_TAG: Final = re.compile(r'(?P<weak>W/)?"(?P<value>[^"]*)"')

MAX_GENERATION: Final = 2**63 - 1
"""The highest version number of a topology, which is the largest OVSDB integer (RFC 7047 section 3.1)."""

_NOT_STORED: Final = 0
"""The generation of a topology that does not exist."""

IfNoneMatch = Annotated[
    str | None,
    Header(
        description=(
            "The ETag of an earlier reply. If the ETag is still current, the reply has the status 304."
        )
    ),
]

ETAG_RESPONSES: Final[dict[str, Any]] = {
    "responses": {
        200: {
            "headers": {
                "ETag": {
                    "description": (
                        "A value that identifies this version of the object. The first part of the "
                        "value is the generation number of the topology."
                    ),
                    "schema": {"type": "string"},
                }
            }
        },
        304: {"description": "The object has not changed: its ETag matches the If-None-Match header."},
    }
}
"""The OpenAPI documentation of the ETag header and of status 304 (Not Modified)."""


def represented(request: Request, generation: int, content: str, *, state: bool = False) -> Response:
    """Return a JSON reply with an ETag, or status 304 if the ETag matches If-None-Match.

    Set `state` if the content includes runtime state. The ETag then also contains a digest of the content.
    """
    digest = f";{hashlib.blake2b(content.encode(), digest_size=8).hexdigest()}" if state else ""
    tag = f"{generation}{digest}"
    headers = {"ETag": f'"{tag}"'}
    if_none_match = request.headers.get("if-none-match", "")
    cached_tags = (match["value"] for match in _TAG.finditer(if_none_match))
    if if_none_match.strip() == "*" or tag in cached_tags:
        return Response(status_code=HTTPStatus.NOT_MODIFIED, headers=headers)
    return Response(content, media_type="application/json", headers=headers)


class Condition:
    """The If-Match and If-None-Match headers of a write request, used for optimistic locking.

    With `If-None-Match: *`, the request may only create a new object.
    """

    def __init__(self, if_match: str | None, if_none_match: str | None) -> None:
        self._if_match = if_match
        self._if_none_match = if_none_match

    @property
    def absent(self) -> bool:
        """Return whether the request may only create a new object (`If-None-Match: *`)."""
        return (self._if_none_match or "").strip() == "*"

    def expected(self, host: Host, topology: str) -> int | None:
        """Return the generation that the client expects, or None if any generation is acceptable.

        Generation 0 means that the topology must not exist. This method may block, and may raise Outdated.
        """
        if self._if_match is not None:
            return self._check_if_match(self._if_match, topology, _read_generation(host, topology))
        if self.absent:
            return _NOT_STORED
        if self._if_none_match is not None:
            return self._check_if_none_match(topology, _read_generation(host, topology))
        return None

    @staticmethod
    def _check_if_match(header: str, topology: str, current: int) -> int:
        """Return the generation that the If-Match header requires. Weak ETags never match."""
        is_stored = current != _NOT_STORED
        if header.strip() == "*" and is_stored:
            return current
        strong_tags = [tag for tag in _parse_etags(header) if not tag.is_weak]
        numbers = [int(tag.generation) for tag in strong_tags if tag.generation.isdecimal()]
        accepted_generations = [number for number in numbers if number <= MAX_GENERATION]
        if current in accepted_generations:
            return current
        # The header is outdated. A write checks only one expected generation, so a single one is left for
        # the write to reject, and any other header is rejected here.
        if len(accepted_generations) == 1:
            return accepted_generations[0]
        actual = f"is at generation {current}" if is_stored else "is not stored"
        raise Outdated(
            f"topology '{topology}' {actual}, but the If-Match header requires {header[:80]}",
            (
                "fetch the current version of the topology, check what has changed, and then send your "
                "request again"
            ),
        )

    def _check_if_none_match(self, topology: str, current: int) -> int:
        """Check the If-None-Match header, and return the topology's current generation.

        Raise Outdated if the header lists that generation (RFC 9110 section 13.1.2).
        """
        if str(current) in (tag.generation for tag in _parse_etags(self._if_none_match or "")):
            raise Outdated(
                (
                    "the request is refused, because its If-None-Match header matches the current "
                    f"generation ({current}) of topology '{topology}'"
                ),
                (
                    "omit the If-None-Match header, or send the generation that you last read in an "
                    "If-Match header"
                ),
            )
        return current


class _ETag(NamedTuple):
    is_weak: bool
    generation: str


def _parse_etags(header: str) -> list[_ETag]:
    """Parse a header such as `"7", W/"8;0f3a"`, and discard the hashes."""
    return [
        _ETag(is_weak=match["weak"] is not None, generation=match["value"].partition(";")[0])
        for match in _TAG.finditer(header)
    ]


def _read_generation(host: Host, topology: str) -> int:
    try:
        return host.inventory.stored(topology).generation
    except NotFound:
        return _NOT_STORED


IfMatch = Annotated[
    str | None,
    Header(
        description=(
            "The ETag that you last read. If the topology has changed since then, the request fails with "
            "the status 412."
        ),
        max_length=1024,
    ),
]


async def _parse_change_condition(if_match: IfMatch = None) -> Condition:
    return Condition(if_match, None)


async def _parse_create_condition(
    if_match: IfMatch = None,
    if_none_match: Annotated[
        str | None,
        Header(
            description=(
                "With the value `*`, the request fails if the object already exists. With an ETag as "
                "the value, the request fails if the object still has that ETag. In both cases, the "
                "status is 412."
            ),
            max_length=1024,
        ),
    ] = None,
) -> Condition:
    return Condition(if_match, if_none_match)


ConditionDep = Annotated[Condition, Depends(_parse_change_condition)]
CreationDep = Annotated[Condition, Depends(_parse_create_condition)]
