"""`ryu.app.ofctl_rest`, which reads and writes the flows, groups and meters of the controller's bridges.

The routes follow doc/source/app/ofctl_rest.rst in Ryu 4.34, and os-ken's `ofctl` modules convert the
JSON. The daemon's routes under /stats use the same modules, but on its own sessions.
"""

import ast
import inspect
import json
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Any, ClassVar

from os_ken.base.app_manager import OSKenApp
from os_ken.controller import ofp_event
from os_ken.controller.dpset import DPSet
from os_ken.controller.handler import MAIN_DISPATCHER, set_ev_cls
from os_ken.lib import ofctl_v1_0, ofctl_v1_2, ofctl_v1_3, ofctl_v1_4, ofctl_v1_5
from os_ken.lib.ofctl_utils import str_to_int
from os_ken.ofproto import ofproto_v1_0, ofproto_v1_2, ofproto_v1_3, ofproto_v1_4, ofproto_v1_5

from vswitchctl.app_runner.supplied.wsgi import ControllerBase, Response, WSGIApplication, route
from vswitchctl.model.document.datapath_ids import PRINTED_DPID

_LIBRARIES = {
    ofproto_v1_0.OFP_VERSION: ofctl_v1_0,
    ofproto_v1_2.OFP_VERSION: ofctl_v1_2,
    ofproto_v1_3.OFP_VERSION: ofctl_v1_3,
    ofproto_v1_4.OFP_VERSION: ofctl_v1_4,
    ofproto_v1_5.OFP_VERSION: ofctl_v1_5,
}

_FLOW_READERS = {
    "flow": "get_flow_stats",
    "flowdesc": "get_flow_desc_stats",
    "aggregateflow": "get_aggregate_flow_stats",
}
"""These take a filter from the body, whereas the other readers take numbers from the path."""

_READERS = {
    "desc": "get_desc_stats",
    "table": "get_table_stats",
    "tablefeatures": "get_table_features",
    "port": "get_port_stats",
    "portdesc": "get_port_desc",
    "queue": "get_queue_stats",
    "queueconfig": "get_queue_config",
    "queuedesc": "get_queue_desc",
    "group": "get_group_stats",
    "groupdesc": "get_group_desc",
    "groupfeatures": "get_group_features",
    "meter": "get_meter_stats",
    "meterconfig": "get_meter_config",
    "meterdesc": "get_meter_desc",
    "meterfeatures": "get_meter_features",
    "role": "get_role",
}

_COMMAND_PREFIXES = {"flow": "OFPFC_", "group": "OFPGC_", "meter": "OFPMC_"}

_SINGLE_REPLIES = (
    ofp_event.EventOFPSwitchFeatures,  # It describes the ports in OpenFlow 1.0.
    ofp_event.EventOFPQueueGetConfigReply,
    ofp_event.EventOFPRoleReply,
)
_MULTIPART_REPLIES = (
    ofp_event.EventOFPStatsReply,
    ofp_event.EventOFPDescStatsReply,
    ofp_event.EventOFPFlowStatsReply,
    ofp_event.EventOFPFlowDescStatsReply,
    ofp_event.EventOFPAggregateStatsReply,
    ofp_event.EventOFPTableStatsReply,
    ofp_event.EventOFPTableFeaturesStatsReply,
    ofp_event.EventOFPPortStatsReply,
    ofp_event.EventOFPPortDescStatsReply,
    ofp_event.EventOFPQueueStatsReply,
    ofp_event.EventOFPQueueDescStatsReply,
    ofp_event.EventOFPGroupStatsReply,
    ofp_event.EventOFPGroupDescStatsReply,
    ofp_event.EventOFPGroupFeaturesStatsReply,
    ofp_event.EventOFPMeterStatsReply,
    ofp_event.EventOFPMeterConfigStatsReply,
    ofp_event.EventOFPMeterDescStatsReply,
    ofp_event.EventOFPMeterFeaturesStatsReply,
)
_MORE_REPLIES = ofproto_v1_3.OFPMPF_REPLY_MORE
"""The flag has the same value in all versions."""


@dataclass(eq=False)
class _Question:
    """In `waiters`, the `ofctl` modules enter an event and a list for the replies, by transaction ID."""

    dpid: int
    waiters: dict[int, Any] = field(default_factory=dict)
    has_ended: bool = False
    refusal: str = ""

    def end(self, xid: int) -> None:
        done, _ = self.waiters.pop(xid)
        self.has_ended = True
        done.set()


class RestStatsApi(OSKenApp):  # type: ignore[misc]
    OFP_VERSIONS = tuple(_LIBRARIES)
    _CONTEXTS: ClassVar = {"dpset": DPSet, "wsgi": WSGIApplication}

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.dpset = kwargs["dpset"]
        self._questions: list[_Question] = []
        kwargs["wsgi"].register(StatsController, {"dpset": self.dpset, "ask": self._ask})

    def _ask(self, reader: Callable[..., Any], bridge: Any, *arguments: Any, **numbers: str) -> Any:
        """Call a reader of os-ken, which would return an empty list after a refusal or a timeout."""
        question = _Question(bridge.id)
        self._questions.append(question)
        try:
            result = reader(bridge, {bridge.id: question.waiters}, *arguments, **numbers)
        finally:
            self._questions.remove(question)
        if question.refusal:
            reason = f"the bridge, which speaks {_name_version(bridge)}, has refused: {question.refusal}"
            raise _Refusal(HTTPStatus.BAD_GATEWAY, reason)
        if not question.has_ended:
            raise _Refusal(HTTPStatus.GATEWAY_TIMEOUT, "the bridge has not answered in time; try again")
        return result

    def _find_question(self, message: Any) -> _Question | None:
        for question in self._questions:
            if question.dpid == message.datapath.id and message.xid in question.waiters:
                return question
        return None

    @set_ev_cls(list(_MULTIPART_REPLIES), MAIN_DISPATCHER)  # type: ignore[untyped-decorator]
    def _on_part(self, event: Any) -> None:
        self._deliver(event.msg, last=not event.msg.flags & _MORE_REPLIES)

    @set_ev_cls(list(_SINGLE_REPLIES), MAIN_DISPATCHER)  # type: ignore[untyped-decorator]
    def _on_reply(self, event: Any) -> None:
        self._deliver(event.msg, last=True)

    def _deliver(self, reply: Any, *, last: bool) -> None:
        if question := self._find_question(reply):
            _, replies = question.waiters[reply.xid]
            replies.append(reply)
            if last:
                question.end(reply.xid)

    @set_ev_cls(ofp_event.EventOFPErrorMsg, MAIN_DISPATCHER)  # type: ignore[untyped-decorator]
    def _on_error(self, event: Any) -> None:
        """Log a refusal, because scripts expect the status 200 as soon as their message has been sent."""
        error = event.msg
        ofp = error.datapath.ofproto
        if error.code is None:  # The errors of an experimenter have no code.
            reason = ofp.ofp_error_type_to_str(error.type)
        else:
            reason = ofp.ofp_error_code_to_str(error.type, error.code)
        self.logger.warning(
            "warning: the bridge with the dpid %s refused a message: %s", error.datapath.id, reason
        )
        if question := self._find_question(error):
            question.refusal = reason
            question.end(error.xid)


class _Refusal(Exception):
    def __init__(self, status: HTTPStatus, reason: str) -> None:
        super().__init__(reason)
        self.status = status


class StatsController(ControllerBase):
    def __call__(self, req: Any) -> Response:
        try:
            result = super().__call__(req)
        except _Refusal as refusal:
            return Response(status=refusal.status, content_type="text/plain", body=f"{refusal}\n")
        except Exception as error:  # noqa: BLE001 The converters of os-ken and netaddr share no base class.
            reason = f"the request has an invalid value: {type(error).__name__}: {error}\n"
            return Response(status=HTTPStatus.BAD_REQUEST, content_type="text/plain", body=reason)
        if result is None:
            return Response()
        return Response(content_type="application/json", body=json.dumps(result))

    @route("stats", "/stats/switches", ["GET"])
    def list_switches(self, _request: Any) -> list[int]:
        return [dpid for dpid, _bridge in self.data["dpset"].get_all()]

    @route("stats", "/stats/{kind}/{dpid}", ["GET", "POST"], {"kind": "|".join(_FLOW_READERS)})
    def read_flows(self, request: Any, kind: str, dpid: str) -> Any:
        bridge = self._find_bridge(dpid)
        if kind == "flowdesc" and bridge.ofproto is not ofproto_v1_5:
            kind = "flow"  # Before OpenFlow 1.5, the statistics of a flow include its description.
        return self.data["ask"](_find_function(bridge, _FLOW_READERS[kind]), bridge, _parse_body(request))

    @route("stats", "/stats/{kind}/{dpid}", ["GET"], {"kind": "|".join(_READERS)})
    @route("stats", "/stats/{kind}/{dpid}/{first}", ["GET"], {"kind": "|".join(_READERS)})
    @route("stats", "/stats/{kind}/{dpid}/{first}/{second}", ["GET"], {"kind": "queue|queuedesc"})
    def read(self, _request: Any, kind: str, dpid: str, first: str = "ALL", second: str = "ALL") -> Any:
        """Read one kind of statistics. `first` and `second` select a port, a queue, a group or a meter."""
        bridge = self._find_bridge(dpid)
        reader = _find_function(bridge, _READERS[kind])
        # A reader's parameters are the bridge, the waiters, its numbers if it has any, and then `to_user`.
        names = [name for name in inspect.signature(reader).parameters if name != "to_user"][2:]
        numbers = {name: text for name, text in zip(names, (first, second), strict=False) if text != "ALL"}
        return self.data["ask"](reader, bridge, **numbers)

    @route("stats", "/stats/{kind}entry/{command}", ["POST"], {"kind": "|".join(_COMMAND_PREFIXES)})
    def change_entry(self, request: Any, kind: str, command: str) -> None:
        entry = _parse_body(request)
        bridge = self._find_bridge(entry.get("dpid"))
        change = _find_function(bridge, f"mod_{kind}_entry")
        code = getattr(bridge.ofproto, _COMMAND_PREFIXES[kind] + command.upper(), None)
        if code is None:
            raise _Refusal(
                HTTPStatus.NOT_FOUND, f"there is no command '{command}'; use add, modify or delete"
            )
        if kind == "flow" and command in ("add", "modify", "modify_strict"):
            _check_notation(bridge, entry)
        change(bridge, entry, code)

    @route("stats", "/stats/flowentry/clear/{dpid}", ["DELETE"])
    def clear_flows(self, _request: Any, dpid: str) -> None:
        bridge = self._find_bridge(dpid)
        ofp = bridge.ofproto
        if ofp is ofproto_v1_0:
            ofctl_v1_0.delete_flow_entry(bridge)
        else:
            _find_function(bridge, "mod_flow_entry")(bridge, {"table_id": ofp.OFPTT_ALL}, ofp.OFPFC_DELETE)

    @route("stats", "/stats/portdesc/modify", ["POST"])
    def change_port(self, request: Any) -> None:
        change = _parse_body(request)
        bridge = self._find_bridge(change.get("dpid"))
        number = str_to_int(change.get("port_no", 0))
        port = self.data["dpset"].port_state[bridge.id].get(number)
        if port is None:
            raise _Refusal(HTTPStatus.NOT_FOUND, f"the bridge has no port {number}")
        # The message must repeat the port's address. If it advertises no features, they stay as they are.
        unchanged = {"hw_addr": port.hw_addr, "advertise": 0, "properties": []}
        _find_function(bridge, "mod_port_behavior")(bridge, unchanged | change)

    @route("stats", "/stats/role", ["POST"])
    def change_role(self, request: Any) -> None:
        role = _parse_body(request)
        bridge = self._find_bridge(role.get("dpid"))
        _find_function(bridge, "set_role")(bridge, role)

    @route("stats", "/stats/experimenter/{dpid}", ["POST"])
    def send_experimenter(self, request: Any, dpid: str) -> None:
        bridge = self._find_bridge(dpid)
        _find_function(bridge, "send_experimenter")(bridge, _parse_body(request))

    def _find_bridge(self, dpid: object) -> Any:
        numbers = _read_dpid(dpid)
        bridges = [bridge for number, bridge in self.data["dpset"].get_all() if number in numbers]
        if len(bridges) > 1:
            reason = f"the dpid {dpid} fits two bridges; write {' or '.join(map(hex, numbers))}"
            raise _Refusal(HTTPStatus.BAD_REQUEST, reason)
        if not bridges:
            reason = f"no bridge with the dpid {dpid} is connected; /stats/switches lists those that are"
            raise _Refusal(HTTPStatus.NOT_FOUND, reason)
        return bridges[0]


def _read_dpid(dpid: object) -> list[int]:
    """Return what an ID can mean. `rest_topology` prints 16 hexadecimal digits, and /stats decimal ones."""
    if isinstance(dpid, str) and PRINTED_DPID.fullmatch(dpid):
        may_be_decimal = dpid.isdecimal() and not dpid.startswith("0")
        return [int(dpid, 16), int(dpid)] if may_be_decimal else [int(dpid, 16)]
    try:
        return [int(str(dpid)) if str(dpid).isdecimal() else str_to_int(dpid)]
    except ValueError:
        reason = f"the dpid must be a number from /stats/switches, but is {dpid!r}"
        raise _Refusal(HTTPStatus.BAD_REQUEST, reason) from None


def _name_version(bridge: Any) -> str:
    return f"OpenFlow 1.{bridge.ofproto.OFP_VERSION - 1}"


def _find_function(bridge: Any, name: str) -> Callable[..., Any]:
    function: Callable[..., Any] | None = getattr(_LIBRARIES[bridge.ofproto.OFP_VERSION], name, None)
    if function is None:
        reason = f"the bridge speaks {_name_version(bridge)}, which does not have this request"
        raise _Refusal(HTTPStatus.NOT_IMPLEMENTED, reason)
    return function


def _check_notation(bridge: Any, flow: dict[str, Any]) -> None:
    """Refuse the JSON of another version, from which os-ken would make a flow that drops its packets."""
    has_instructions = bridge.ofproto in (ofproto_v1_4, ofproto_v1_5)
    right, wrong = ("instructions", "actions") if has_instructions else ("actions", "instructions")
    if flow.get(wrong) and right not in flow:
        raise _Refusal(
            HTTPStatus.BAD_REQUEST,
            f"the bridge speaks {_name_version(bridge)}, whose flows have '{right}' instead of '{wrong}'; "
            "change the flow, or choose another version with the bridge's 'protocols'",
        )


def _parse_body(request: Any) -> dict[str, Any]:
    """Read JSON or a Python literal, because Ryu's manual has hexadecimal numbers and trailing commas."""
    text = request.text.strip() or "{}"
    for parse in (json.loads, ast.literal_eval):
        with suppress(ValueError, SyntaxError):
            body = parse(text)
            if isinstance(body, dict):
                return body
    raise _Refusal(HTTPStatus.BAD_REQUEST, "the body must be a JSON object")
