"""Pagination, filters and order of every list, as a JSON array or as NDJSON.

A router returns a tuple of this host's views, without any of this. `listed` gives such routes `limit` and
`cursor`, `topology` and `tenant` where the views have them, the two forms, and the views of other hosts. The
order is that of the fields that name a view, and a cursor is the last of these names that was returned: it
stays valid whatever comes and goes.
"""

from __future__ import annotations

import base64
import binascii
import functools
import inspect
import json
import re
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from typing import Annotated, Any, Final, NamedTuple, get_args, get_origin
from urllib.parse import urlencode

from fastapi import Depends, Query, Request, Response
from fastapi.responses import StreamingResponse

from vswitchctl.api.dependencies import FOR_TENANTS, InventoryDep, TenantDep
from vswitchctl.api.dependencies import in_thread as thread
from vswitchctl.api.fan_out import HEADER, Elsewhere, unreachable
from vswitchctl.api.tenant_scope import TenantScope
from vswitchctl.cluster.api_errors import UNREACHABLE
from vswitchctl.errors import NotFound, UserError, VswitchctlError
from vswitchctl.model.views.common import OnHost, View

NDJSON: Final = "application/x-ndjson"

PAGE_MAX: Final = 10_000
"""Maximum page size in views: longer lists are rather streamed whole."""

NAMING: Final = frozenset(
    {
        "topology",
        "host",
        "bridge",
        "domain",
        "uri",
        "acl",
        "name",
        "number",
        "generation",
        "began",
        "entity",
        "mac",
        "id",
    }
)
"""Fields that identify a view in a list, which is sorted by them in the order of their declaration."""

FILTERS: Final = {
    "topology": "Return only the objects of this topology.",
    "tenant": "Return only the objects of this tenant.",
}

CHUNK: Final = 64 * 1024
"""Bytes of a chunk of a stream."""

AT_ONCE: Final = 200
"""Maximum number of views sent in one piece, some 50 kB: a stream would take longer."""

LINK: Final = {
    "description": (
        'The URL of the next page, if a next page exists, in the form `<...>; rel="next"` (RFC 8288).'
    ),
    "schema": {"type": "string"},
}


Own = Callable[[], Sequence[View]]
"""Gives the views of this host, or raises why there are none."""


class Page(NamedTuple):
    limit: int | None
    cursor: str | None


async def _page(
    limit: Annotated[
        int | None,
        Query(
            ge=1,
            le=PAGE_MAX,
            description="The maximum number of items to return. The `Link` header points to the next page.",
        ),
    ] = None,
    cursor: Annotated[
        str | None,
        Query(
            description=(
                "The position at which the page starts. Copy this opaque value from the `Link` header of "
                "the previous page."
            ),
            max_length=2048,
        ),
    ] = None,
) -> Page:
    return Page(limit, cursor)


PageDep = Annotated[Page, Depends(_page)]


def listed(path: str, endpoint: Callable[..., Any]) -> tuple[Callable[..., Any], dict[str, Any]]:
    """Wrap an endpoint that returns a tuple of views; with the arguments of its route for OpenAPI."""
    signature = inspect.signature(endpoint, eval_str=True)
    view = _view_of(signature)
    if view is None:
        setattr(endpoint, FOR_TENANTS, _takes_tenant(signature))
        return endpoint, {}
    item = {"$ref": f"#/components/schemas/{view.__name__}"}
    headers = {"Link": LINK, **({UNREACHABLE: HEADER} if issubclass(view, OnHost) else {})}
    ok = {"description": "The requested list.", "headers": headers, "content": {NDJSON: {"schema": item}}}
    said = {"response_model": tuple[view, ...], "responses": {200: ok}}  # type: ignore[valid-type]
    return _endpoint(path, endpoint, signature, view), said


def _takes_tenant(signature: inspect.Signature) -> bool:
    return any(one.annotation in (InventoryDep, TenantDep) for one in signature.parameters.values())


def _view_of(signature: inspect.Signature) -> type[View] | None:
    returned = signature.return_annotation
    arguments = get_args(returned)
    if get_origin(returned) is not tuple or len(arguments) != 2 or arguments[1] is not Ellipsis:
        return None
    found = arguments[0]
    return found if isinstance(found, type) and issubclass(found, View) else None


def _endpoint(
    path: str, endpoint: Callable[..., Any], signature: inspect.Signature, view: type[View]
) -> Callable[..., Any]:
    """The endpoint with the parameters of a list; it runs where it ran before, in a thread or in the loop."""
    filters = [name for name in _filters(view) if name not in signature.parameters]
    is_async = inspect.iscoroutinefunction(endpoint)
    filtered = not is_async and not _takes_tenant(signature)
    of_topology = re.match(r"/topologies/\{(\w+)\}", path)
    if "topology" in filters and of_topology:
        filters.remove("topology")

    def answer(
        given: Mapping[str, Any], others: Elsewhere[Any], own: Callable[[], Sequence[View]]
    ) -> Response:
        chosen = {name: given[f"list_{name}"] for name in filters if given[f"list_{name}"] is not None}
        views, missing = others.with_own(own)
        found = _answer(given["list_request"], given["list_scope"], given["list_page"], chosen, view, views)
        found.headers.update(unreachable(missing, given["list_request"]))
        return found

    def own(given: Mapping[str, Any]) -> dict[str, Any]:
        return {name: given[name] for name in signature.parameters}

    def called(given: Mapping[str, Any]) -> Sequence[View]:
        tenant: TenantScope | None = given["list_scope"]
        if tenant is None or not filtered:
            return endpoint(**own(given))  # type: ignore[no-any-return]
        topology = None if of_topology is None else given[of_topology[1]]
        arguments = tenant.arguments(own(given), topology)
        try:
            return tenant.views(endpoint(**arguments))
        except NotFound as error:
            raise NotFound(error.message) from error  # its remedy names what others have

    @functools.wraps(endpoint)
    def in_thread(**given: Any) -> Response:
        return answer(given, Elsewhere(given["list_request"], view), lambda: called(given))

    @functools.wraps(endpoint)
    async def in_loop(**given: Any) -> Response:
        request: Request = given["list_request"]
        others = await thread(request.app.state.waiting, lambda: Elsewhere(request, view))
        found = await _outcome(endpoint(**own(given)))
        return await thread(request.app.state.waiting, lambda: answer(given, others, found))

    wrapped: Any = in_loop if is_async else in_thread
    setattr(wrapped, FOR_TENANTS, filtered or _takes_tenant(signature))
    wrapped.__signature__ = signature.replace(
        parameters=[
            *(p.replace(kind=p.KEYWORD_ONLY) for p in signature.parameters.values()),
            *_more(filters),
        ],
        return_annotation=Response,
    )
    return wrapped  # type: ignore[no-any-return]


async def _outcome(views: Awaitable[Sequence[View]]) -> Own:
    try:
        found = await views
    except VswitchctlError as error:
        failed = error

        def refuse() -> Sequence[View]:
            raise failed

        return refuse
    return lambda: found


def _filters(view: type[View]) -> list[str]:
    """Filters of a list: by fields of its views, or of views that they hold."""
    held = [one for kind in _held(view).values() for one in kind.model_fields]
    return [name for name in FILTERS if name in view.model_fields or name in held]


def _held(view: type[View]) -> dict[str, type[View]]:
    """Field -> class of the views in it, of fields that are tuples of views."""
    arguments = {name: get_args(field.annotation) for name, field in view.model_fields.items()}
    return {
        name: args[0]
        for name, args in arguments.items()
        if args[1:] == (...,) and isinstance(args[0], type) and issubclass(args[0], View)
    }


def _is_of(one: View, name: str, value: str) -> bool:
    """Whether a filter takes a view, or one that it holds. A tenant may be given as TOPOLOGY/NAME."""
    if name in type(one).model_fields:
        found = getattr(one, name)
        return value == found or (name == "tenant" and value == f"{getattr(one, 'topology', '')}/{found}")
    return any(_is_of(below, name, value) for field in _held(type(one)) for below in getattr(one, field))


def _more(filters: Iterable[str]) -> Iterator[inspect.Parameter]:
    def parameter(name: str, annotation: Any, default: Any = inspect.Parameter.empty) -> inspect.Parameter:
        kind = inspect.Parameter.KEYWORD_ONLY
        return inspect.Parameter(name, kind, annotation=annotation, default=default)

    yield parameter("list_request", Request)
    yield parameter("list_scope", TenantDep)
    yield parameter("list_page", PageDep)
    for name in filters:
        query = Query(alias=name, description=FILTERS[name])
        yield parameter(f"list_{name}", Annotated[str | None, query], None)


def _answer(
    request: Request,
    tenant: TenantScope | None,
    page: Page,
    chosen: Mapping[str, str],
    view: type[View],
    views: Sequence[View],
) -> Response:
    found = [one for one in views if all(_is_of(one, name, value) for name, value in chosen.items())]
    if not found and "topology" in chosen:
        inventory = tenant or request.app.state.host.inventory
        inventory.stored(chosen["topology"])  # raises NotFound: an empty list would mislead
    names = [name for name in view.model_fields if name in NAMING]
    found, following = page_of(found, names, page)
    headers = {"Vary": "Accept"}
    if following is not None:
        headers |= next_link(request, following)
    documents = (one.model_dump_json() for one in found)
    lines = wants_lines(request)
    pieces = (f"{text}\n" for text in documents) if lines else array(documents)
    media_type = NDJSON if lines else "application/json"
    if len(found) <= AT_ONCE:
        return Response("".join(pieces), media_type=media_type, headers=headers)
    return StreamingResponse(chunks(pieces), media_type=media_type, headers=headers)


# -- pages -------------------------------------------------------------------------------------------


def page_of(views: Iterable[View], names: Sequence[str], page: Page) -> tuple[list[View], str | None]:
    """The views of a page in order, and the cursor of the next one where there is one. Raises UserError.

    A cursor is the names of the last view, and how many views with these names were returned: names need
    not be unique.
    """

    def key(one: View) -> tuple[Any, ...]:
        return tuple(_rank(getattr(one, name)) for name in names)

    ordered = sorted(views, key=key)
    first = 0
    if page.cursor is not None:
        *values, given = decoded(page.cursor, [object] * len(names) + [int])
        after = tuple(map(_rank, values))
        alike = [number for number, one in enumerate(ordered) if key(one) == after]
        behind = (number for number, one in enumerate(ordered) if key(one) > after)
        first = (alike[given:] or [next(behind, len(ordered))])[0]
    last = len(ordered) if page.limit is None else first + page.limit
    chosen = ordered[first:last]
    if last >= len(ordered):
        return chosen, None
    same = sum(1 for one in ordered[:last] if key(one) == key(chosen[-1]))
    return chosen, encoded([*(getattr(chosen[-1], name) for name in names), same])


def _rank(value: Any) -> tuple[int, int | float, str]:
    """Sort key: None, then numbers, then the rest as text."""
    if value is None:
        return 0, 0, ""
    return (1, value, "") if isinstance(value, int | float) else (2, 0, str(value))


def encoded(values: Sequence[Any]) -> str:
    text = json.dumps(values, ensure_ascii=False, separators=(",", ":"), default=str)
    return base64.urlsafe_b64encode(text.encode()).decode().rstrip("=")


def decoded(cursor: str, types: Sequence[type]) -> list[Any]:
    """The values of a cursor. Raises UserError where they are not of these types."""
    try:
        values = json.loads(base64.urlsafe_b64decode(cursor + "=" * (-len(cursor) % 4)))
    except (binascii.Error, ValueError, RecursionError):
        raise strange() from None
    if not isinstance(values, list) or len(values) != len(types):
        raise strange()
    if not all(isinstance(value, kind) for value, kind in zip(values, types, strict=True)):
        raise strange()
    return values


def strange() -> UserError:
    return UserError(
        "the cursor is not valid for this list", "copy the cursor from the Link header of the previous page"
    )


def next_link(request: Request, cursor: str) -> dict[str, str]:
    """The Link header of the next page (RFC 8288), with the other parameters of the request."""
    query = [pair for pair in request.query_params.multi_items() if pair[0] != "cursor"]
    return {"Link": f'<{request.url.path}?{urlencode([*query, ("cursor", cursor)])}>; rel="next"'}


# -- forms -------------------------------------------------------------------------------------------


def wants_lines(request: Request) -> bool:
    """Whether the Accept header prefers NDJSON to JSON (RFC 9110 section 12.5.1)."""
    asked = request.headers.get("accept", "")
    return NDJSON in asked and _quality(asked, NDJSON) > max(
        _quality(asked, "application/json"), _quality(asked, "*/*") / 2
    )


def _quality(accept: str, media_type: str) -> float:
    for part in accept.split(","):
        name, *parameters = (word.strip() for word in part.split(";"))
        if name.lower() == media_type:
            given = next((p[2:] for p in parameters if p.startswith("q=")), "1")
            return float(given) if given.replace(".", "", 1).isdecimal() else 0.0
    return 0.0


def array(documents: Iterable[str]) -> Iterator[str]:
    """One JSON array, piece by piece."""
    before = "["
    for document in documents:
        yield before + document
        before = ","
    yield "[]" if before == "[" else "]"


def chunks(pieces: Iterable[str]) -> Iterator[str]:
    held: list[str] = []
    size = 0
    for piece in pieces:
        held.append(piece)
        size += len(piece)
        if size >= CHUNK:
            yield "".join(held)
            held, size = [], 0
    yield "".join(held)
