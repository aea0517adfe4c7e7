"""API routes that start and stop packet captures."""

import json
from base64 import b64decode
from collections.abc import AsyncIterator
from http import HTTPStatus
from typing import Annotated, Final

import anyio
from fastapi import Path, Request
from fastapi.responses import StreamingResponse
from starlette.types import Message, Receive, Scope, Send

from vswitchctl.api.dependencies import HostDep, WaitingDep, caller_of, in_thread
from vswitchctl.api.middleware.access_control import AUDIT
from vswitchctl.api.noun_router import noun_router
from vswitchctl.api.pagination import NDJSON
from vswitchctl.api.roles import access
from vswitchctl.api.routes.operations import UNCOMPRESSED_HEADERS
from vswitchctl.diagnostics.capture.stream import CaptureStream
from vswitchctl.errors import UserError
from vswitchctl.model.views.capture import CaptureRequest, CaptureStop, CaptureUpdate
from vswitchctl.model.views.tokens import Role

router = noun_router("captures")

PCAP: Final = "application/vnd.tcpdump.pcap"

SEND_INTERVAL: Final = 0.02
"""The pause after each update, during which the packets for the next update accumulate."""


@router.post(
    "/captures/{endpoint:path}",
    operation_id="capture_packets",
    response_class=StreamingResponse,
    responses={
        200: {
            "description": "A stream with one CaptureUpdate object per line, or a pcap file.",
            "content": {NDJSON: {"schema": {"$ref": "#/components/schemas/CaptureUpdate"}}, PCAP: {}},
            "model": CaptureUpdate,
        }
    },
)
@access(members=True)
async def capture(
    endpoint: Annotated[
        str, Path(description="A VM, namespace or interface, such as 'web1' or 'shop/client:eth0'.")
    ],
    options: CaptureRequest,
    request: Request,
    host: HostDep,
    waiting: WaitingDep,
) -> StreamingResponse:
    """Capture the packets of an endpoint, and follow the endpoint when it migrates.

    The reply begins when the capture is running. Closing the connection ends the capture. Only a member of
    the database cluster can capture the endpoints of other hosts.

    The format `pcap` cannot carry warnings. If packets may be missing, a reply in that format lacks its last
    HTTP chunk, so that the client reports an incomplete transfer.
    """
    is_from_host = bool(caller_of(request).host)
    if "host" in request.query_params and not is_from_host:
        raise UserError("a capture finds the endpoint's host by itself", "omit the parameter 'host'")
    endpoint = host.name_tap(endpoint)
    stream = await in_thread(waiting, lambda: host.captures.start(endpoint, options, local_only=is_from_host))
    return _CaptureResponse(stream, options, waiting)


@router.post("/captures:stop", operation_id="stop_capture", status_code=HTTPStatus.NO_CONTENT)
@access(Role.VIEWER)
def stop(request: CaptureStop, host: HostDep) -> None:
    """End a capture. Its stream then delivers the remaining packets and the number of dropped packets.

    The secret ID permits this request, because only the client that started the capture knows the ID.
    """
    host.captures.stop(request.id)


class _CaptureResponse(StreamingResponse):
    """A reply that ends its capture when the client disconnects, and writes the result to the audit log."""

    def __init__(
        self, stream: CaptureStream, options: CaptureRequest, waiting: anyio.CapacityLimiter
    ) -> None:
        self._stream = stream
        self._filter = options.filter
        self._is_pcap = options.format == "pcap"
        media_type = PCAP if self._is_pcap else NDJSON
        super().__init__(self._read_updates(waiting), media_type=media_type, headers=UNCOMPRESSED_HEADERS)

    async def _read_updates(self, waiting: anyio.CapacityLimiter) -> AsyncIterator[bytes | str]:
        while True:
            update = await in_thread(waiting, self._stream.read)
            yield b64decode(update.pcap) if self._is_pcap else update.model_dump_json() + "\n"
            if update.done:
                return
            await anyio.sleep(SEND_INTERVAL)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        stream = self._stream

        async def send_unless_incomplete(message: Message) -> None:
            is_last_chunk = message["type"] == "http.response.body" and not message.get("more_body")
            if stream.is_complete or not is_last_chunk:
                await send(message)

        try:
            await super().__call__(scope, receive, send_unless_incomplete if self._is_pcap else send)
        finally:
            stream.close()
            AUDIT.info(
                "by=%s captured %s filter=%s packets=%d dropped=%d",
                json.dumps(scope["state"]["caller"].name),
                json.dumps(stream.endpoint),
                json.dumps(self._filter),
                stream.packets,
                stream.dropped,
            )
