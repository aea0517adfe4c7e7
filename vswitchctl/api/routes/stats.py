"""The reading routes of Ryu's ofctl_rest, which are under /stats so that existing scripts find them.

Ryu's documentation defines their shapes, so the OpenAPI document leaves them out.
"""

import json
from collections.abc import Iterator
from http import HTTPStatus
from itertools import chain
from typing import Annotated, Any

from fastapi import Body, Request, Response
from fastapi.responses import JSONResponse, StreamingResponse
from pydantic import ValidationError
from starlette.exceptions import HTTPException

from vswitchctl.api.dependencies import HostDep, WaitingDep, in_thread
from vswitchctl.api.host import Host
from vswitchctl.api.noun_router import noun_router
from vswitchctl.api.pagination import array, chunks, releasing_gil
from vswitchctl.api.problems import http_problem
from vswitchctl.api.roles import access
from vswitchctl.errors import UserError
from vswitchctl.model.bounded_validation import validate, validate_json
from vswitchctl.model.document.datapath_ids import PRINTED_DPID
from vswitchctl.model.views.switch_stats import FLOW_KINDS, StatsFilter
from vswitchctl.model.views.tokens import Role

router = noun_router(prefix="/stats", below="")

AnyBody = Annotated[Any, Body()]
"""Scripts for Ryu often send JSON with the content type of a form, so the routes parse the body."""

_NAMED_NUMBERS = {"ALL": None, "ANY": None, "LOCAL": 0xFFFFFFFE}


@router.get("/switches", include_in_schema=False)
def switches(host: HostDep) -> Response:
    """List the datapath IDs of the host's bridges."""
    return JSONResponse(list(host.switch_stats.datapaths()))


@router.get("/{kind}/{path:path}", include_in_schema=False)
async def read(kind: str, path: str, host: HostDep, waiting: WaitingDep) -> Response:
    """Read one kind of statistics from the bridge with a datapath ID."""
    return await in_thread(waiting, lambda: _answer(host, kind, path, StatsFilter()))


@router.api_route("/{kind}/{path:path}", methods=["POST", "PUT", "DELETE"], include_in_schema=False)
@access(Role.VIEWER)
async def read_filtered(
    request: Request, kind: str, path: str, host: HostDep, waiting: WaitingDep, body: AnyBody = None
) -> Response:
    """Read the flows that match the filter in the body of a POST. Refuse every other request."""
    if request.method != "POST" or kind not in (*FLOW_KINDS, "aggregateflow"):
        return await refuse_write()
    wanted = _parse_filter(body)
    return await in_thread(waiting, lambda: _answer(host, kind, path, wanted))


@router.post("/role", include_in_schema=False)
@access(Role.VIEWER)
async def refuse_write(body: AnyBody = None) -> Response:
    """Refuse the request, because these routes only read."""
    reason = "the routes under /stats only read, because flows come from the topology or a controller"
    return http_problem(
        HTTPException(HTTPStatus.METHOD_NOT_ALLOWED, reason, {"Allow": "GET"}),
        "for a managed bridge, change the topology. For a bridge with the key 'controller', send the request "
        "to the server of 'vswitchctl app run ryu.app.ofctl_rest --wsapi-port 8080'",
    )


def _parse_filter(body: Any) -> StatsFilter:
    try:
        if isinstance(body, bytes):
            return validate_json(StatsFilter, body)
        return validate(StatsFilter, {} if body is None else body)
    except ValidationError as error:
        first = error.errors()[0]
        place = f" at '{first['loc'][0]}'" if first["loc"] else ""
        raise UserError(
            f"the filter is invalid{place}: {first['msg']}",
            f"send a JSON object with some of these keys: {', '.join(StatsFilter.model_fields)}",
        ) from error


def _parse_number(text: str, bits: int) -> int:
    try:
        number = int(text, 0)
    except ValueError:
        number = -1
    if not 0 <= number < 1 << bits:
        raise UserError(f"'{text}' is not a valid number", "write it in decimal, or in hexadecimal after 0x")
    return number


def _parse_dpid(host: Host, text: str) -> int:
    """Read a datapath ID as /stats/switches prints it, in decimal, or as /bridges does, in hexadecimal."""
    if PRINTED_DPID.fullmatch(text):
        may_be_decimal = text.isdecimal() and not text.startswith("0")
        if not may_be_decimal or int(text, 16) in host.switch_stats.datapaths():
            return int(text, 16)
    return _parse_number(text, 64)


def _answer(host: Host, kind: str, path: str, wanted: StatsFilter) -> Response:
    dpid_text, *number_texts = path.rstrip("/").split("/")
    dpid = _parse_dpid(host, dpid_text)
    numbers = [
        _NAMED_NUMBERS[text] if text in _NAMED_NUMBERS else _parse_number(text, 32) for text in number_texts
    ]
    result = host.switch_stats.ryu_stats(dpid, kind, numbers, wanted)
    if not isinstance(result, Iterator):
        return JSONResponse({str(dpid): result})
    # Stream the same shape, {"DPID": [...]}, without building the whole list first.
    pieces = chain([f'{{"{dpid}":'], array(map(json.dumps, releasing_gil(result))), ["}"])
    return StreamingResponse(chunks(pieces), media_type="application/json")
