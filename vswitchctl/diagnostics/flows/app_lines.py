"""Find the lines of a user's app that have installed a flow, among the flow-mods that `app run` has noted."""

import heapq
import logging
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any, NamedTuple

from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.diagnostics.flows.would_match import MaskedValue, known_fields
from vswitchctl.drivers.app_socket import ask_app
from vswitchctl.drivers.openflow.flow_mods import FlowMod, decode_flow_mod
from vswitchctl.drivers.openflow.session import PROTOCOL_ERRORS
from vswitchctl.errors import UserError
from vswitchctl.model.views.flows import FlowView
from vswitchctl.pipeline.field_catalog import ALL_BY_HEADER, ALL_FIELDS
from vswitchctl.runtime.app_lines import TIMEOUT
from vswitchctl.runtime.app_record import Lines, NotedFlow
from vswitchctl.runtime.logs import about
from vswitchctl.runtime.memo import function_cache
from vswitchctl.topology.queries.controllers import controlled_bridges

LOG = logging.getLogger(__name__)

MAX_DELAY = TIMEOUT
"""A flow that was added more than this many seconds after a message stems from another program."""

MAX_DECODED = 4096

Match = frozenset[tuple[str, MaskedValue]]
Noted = list[NotedFlow]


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


def exact_values(match: Match) -> list[bytes]:
    """Return the bytes that a match contains in every version of OpenFlow, the longest first."""
    values = []
    for name, (value, mask) in match:
        if name.endswith(("_src", "_dst", "_spa", "_tpa")) and name in ALL_FIELDS:
            length = ALL_FIELDS[name].length
            whole_bytes = length - len(mask.to_bytes(length).lstrip(b"\xff"))
            values.append(value.to_bytes(length)[:whole_bytes])
    return sorted(values, key=len, reverse=True)


class AppLines:
    """Adds the lines to the flows of one query. Create it just before the flows are read."""

    def __init__(self, names: HostNames, datapath_id: Callable[[str], int | None]) -> None:
        self._names = names
        self._datapath_id = datapath_id
        self._read_at = time.monotonic()
        self._indexes: dict[str, _Index] = {}
        self._silent = set[str]()
        self._answers: dict[tuple[object, ...], Any] = {}

    def add_to(self, flow: FlowView) -> FlowView:
        if flow.bridge not in self._names.controlled:
            return flow
        if flow.bridge not in self._indexes:
            self._indexes[flow.bridge] = _build_index(self._read(flow.bridge))
        return self._with_origin(flow, self._indexes[flow.bridge], self._read_at)

    def add_to_single(self, flow: FlowView, read_at: float) -> FlowView:
        """Do the same as `add_to`, but fetch only the messages that resemble this flow."""
        return self._with_origin(flow, self._index_similar(flow), read_at)

    def find_replaced(self, flow: FlowView) -> Lines:
        """Return other lines that have sent different actions for the match and the priority of a flow."""
        same_place = self._index_similar(flow)[flow.priority, normal_match(flow.match)]
        is_older = False
        for sent in sorted(same_place, reverse=True):
            if sent.lines == flow.installed_by:
                is_older = True
            elif is_older and sent.request.table == flow.table_id and sent.request.actions != flow.actions:
                return sent.lines
        return ()

    def list_added(self, bridge: str) -> Iterator[tuple[float, FlowMod, Lines]]:
        """Yield the newest flow-mods for a bridge that each concern one flow, with their times and lines."""
        for sent_at, data, lines in heapq.nlargest(MAX_DECODED, self._read(bridge)):
            decoded = _decode(data)
            if decoded and decoded[0].is_strict:
                yield sent_at, decoded[0], lines

    def _index_similar(self, flow: FlowView) -> _Index:
        values = tuple(value.hex() for value in exact_values(normal_match(flow.match)))
        return _build_index(self.ask_about(flow.bridge, Noted, "flows", flow.priority, values) or [])

    def _with_origin(self, flow: FlowView, index: _Index, read_at: float) -> FlowView:
        added_at = read_at - flow.age
        if index:
            match = normal_match(flow.match)
            modifications = [sent for sent in index[None] if _is_within(match, sent.match)]
            for sent in sorted(index[flow.priority, match] + modifications, reverse=True):
                if sent.time >= added_at - MAX_DELAY and _results_in(sent.request, flow):
                    return flow.model_copy(update={"installed_by": sent.lines})
        started = self.started(flow.bridge)
        if started is not None and added_at < started:
            return flow.model_copy(update={"earlier_run": True})
        return flow

    def _read(self, bridge: str) -> Noted:
        return self.ask_about(bridge, Noted, "flows") or []

    def started(self, bridge: str) -> float | None:
        """Return when `app run` has started, or None unless it runs the controller of a local bridge."""
        return self.ask(bridge, float, "started")

    def ask_about[T](self, bridge: str, kind: type[T], subject: str, *arguments: object) -> T | None:
        """Ask a question whose first argument is the datapath ID of the bridge."""
        if bridge not in self._names.bridges:
            return None
        return self.ask(bridge, kind, subject, self._datapath_id(bridge) or 0, *arguments)

    def ask[T](self, bridge: str, kind: type[T], subject: str, *arguments: object) -> T | None:
        """Ask the apps of a bridge, at most once for each question. Return None if they do not answer."""
        spec = self._names.bridges.get(bridge)
        if spec is None:
            return None
        topology = self._names.topology(spec.owner.topology).topology
        controller = controlled_bridges(topology)[bridge].controller or ""
        question = controller, subject, *arguments
        if question not in self._answers and controller not in self._silent:
            try:
                self._answers[question] = ask_app(controller, kind, subject, *arguments)
            except ConnectionRefusedError:  # The controller is not `app run`, or has ended.
                self._silent.add(controller)
            except (OSError, ValueError) as error:
                self._silent.add(controller)
                LOG.warning(
                    "cannot ask the apps at %s for their lines: %s",
                    controller,
                    error,
                    extra=about(spec.owner),
                )
        return self._answers.get(question)


def _build_index(noted: Noted) -> _Index:
    index: _Index = defaultdict(list)
    for sent_at, data, lines in noted:
        if decoded := _decode(data):
            request, match = decoded
            key = (request.priority, match) if request.is_strict else None
            index[key].append(_Sent(sent_at, lines, request, match))
    return index


@function_cache(maxsize=MAX_DECODED)
def _decode(data: str) -> tuple[FlowMod, Match] | None:
    with suppress(*PROTOCOL_ERRORS):  # The switch has rejected such a message too.
        if request := decode_flow_mod(bytes.fromhex(data)):
            return request, normal_match(request.match)
    return None


def _is_within(match: Match, wider: Match) -> bool:
    fields = dict(match)
    return all(
        name in fields and (fields[name].value & mask, fields[name].mask & mask) == (value, mask)
        for name, (value, mask) in wider
    )


def _results_in(request: FlowMod, flow: FlowView) -> bool:
    has_cookie = not (request.cookie ^ int(flow.cookie, 16)) & request.cookie_mask
    return has_cookie and (request.table, request.actions) == (flow.table_id, flow.actions)
