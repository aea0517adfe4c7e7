"""Find the lines of a user's app that have installed a flow, among the flow-mods that `app run` has noted."""

from __future__ import annotations

import logging
import socket
import time
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from pydantic import TypeAdapter

from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.diagnostics.flows.would_match import MaskedValue, known_fields
from vswitchctl.drivers.openflow.flow_mods import FlowMod, decode_flow_mod
from vswitchctl.drivers.openflow.session import PROTOCOL_ERRORS
from vswitchctl.errors import UserError
from vswitchctl.model.document.controllers import UNIX
from vswitchctl.model.views.flows import FlowView
from vswitchctl.pipeline.field_catalog import ALL_BY_HEADER
from vswitchctl.runtime.app_lines import TIMEOUT, socket_name
from vswitchctl.runtime.logs import about
from vswitchctl.runtime.socket_peer import peer_uid
from vswitchctl.topology.queries.controllers import controlled_bridges

LOG = logging.getLogger(__name__)

MAX_DELAY = TIMEOUT
"""A flow that was added more than this many seconds after a message stems from another program."""
MAX_REPLY_BYTES = 64 << 20

Match = frozenset[tuple[str, MaskedValue]]
Noted = list[tuple[float, str, tuple[str, ...]]]


class _Sent(NamedTuple):
    time: float
    lines: tuple[str, ...]
    request: FlowMod
    match: Match


_Index = dict[tuple[int, Match] | None, list[_Sent]]
"""The messages by their priority and match. The key None has those that modify all flows within a match."""


def normal_match(text: str) -> Match:
    """Return a value that is equal for all notations of a match."""
    try:
        known = known_fields([text])
    except UserError:
        return frozenset({(text, MaskedValue(0, 0))})
    fields = {ALL_BY_HEADER[header].name: values[0] for header, values in known.items() if values[0].mask}
    if "vlan_vid" in fields and not fields["vlan_vid"].value:  # An untagged frame has no priority.
        fields.pop("vlan_pcp", None)
    return frozenset(fields.items())


class AppLines:
    """Adds the lines to the flows of one query. Create it just before the flows are read."""

    def __init__(self, names: HostNames, datapath_id: Callable[[str], int | None]) -> None:
        self._names = names
        self._datapath_id = datapath_id
        self._read_at = time.monotonic()
        self._indexes: dict[str, _Index] = {}
        self._silent = set[str]()

    def add_to(self, flow: FlowView) -> FlowView:
        if flow.bridge not in self._names.controlled:
            return flow
        if flow.bridge not in self._indexes:
            self._indexes[flow.bridge] = _build_index(self._read(flow.bridge))
        index = self._indexes[flow.bridge]
        if not index:
            return flow
        match = normal_match(flow.match)
        modifications = [sent for sent in index[None] if _is_within(match, sent.match)]
        earliest = self._read_at - flow.age - MAX_DELAY
        for sent in sorted(index[flow.priority, match] + modifications, reverse=True):
            if sent.time >= earliest and _results_in(sent.request, flow):
                return flow.model_copy(update={"installed_by": sent.lines})
        return flow

    def _read(self, bridge: str) -> Noted:
        owner = self._names.bridge(bridge).owner
        topology = self._names.topology(owner.topology).topology
        controller = controlled_bridges(topology)[bridge].controller or ""
        if controller not in self._silent:
            try:
                return _ask(controller, self._datapath_id(bridge) or 0)
            except ConnectionRefusedError:  # The controller is not `app run`, or has ended.
                pass
            except (OSError, ValueError) as error:
                LOG.warning(
                    "cannot ask the apps at %s for the lines of their flows: %s",
                    controller,
                    error,
                    extra=about(owner),
                )
        self._silent.add(controller)
        return []


def _ask(controller: str, dpid: int) -> Noted:
    deadline = time.monotonic() + TIMEOUT
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(TIMEOUT)
        connection.connect(socket_name(controller))
        # Any user can take an abstract socket, as well as the port of a controller with plain TCP.
        owner = Path(controller.removeprefix(UNIX)).stat().st_uid if controller.startswith(UNIX) else 0
        if peer_uid(connection) != owner and not controller.startswith("tcp:"):
            raise PermissionError("another user answers")
        connection.sendall(dpid.to_bytes(8))
        reply = bytearray()
        while data := connection.recv(1 << 20):
            reply += data
            if len(reply) > MAX_REPLY_BYTES or time.monotonic() > deadline:
                raise TimeoutError("the reply does not end")
    return TypeAdapter(Noted).validate_json(reply)


def _build_index(noted: Noted) -> _Index:
    index: _Index = defaultdict(list)
    for sent_at, data, lines in noted:
        with suppress(*PROTOCOL_ERRORS):  # The switch has rejected such a message too.
            if request := decode_flow_mod(bytes.fromhex(data)):
                match = normal_match(request.match)
                key = (request.priority, match) if request.is_strict else None
                index[key].append(_Sent(sent_at, lines, request, match))
    return index


def _is_within(match: Match, wider: Match) -> bool:
    fields = dict(match)
    return all(
        name in fields and (fields[name].value & mask, fields[name].mask & mask) == (value, mask)
        for name, (value, mask) in wider
    )


def _results_in(request: FlowMod, flow: FlowView) -> bool:
    has_cookie = not (request.cookie ^ int(flow.cookie, 16)) & request.cookie_mask
    return has_cookie and (request.table, request.actions) == (flow.table_id, flow.actions)
