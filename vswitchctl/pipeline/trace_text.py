"""Parse the output of `ofproto/trace` in Open vSwitch 3.1 to 4.0. See ovs-vswitchd(8).

The parser skips unknown lines, because other versions may print more details. An unknown action is different,
because it could send the packet anywhere, so `find_unknown_action` reveals it.

A trace has a numbered line for each flow that matched, followed by the flow's actions and by remarks:

    Flow: tcp,in_port=1,...

    bridge("br0")
    -------------
     0. in_port=1, priority 100, cookie 0x76...
        goto_table:10
    10. priority 0, cookie 0x76...
        output:NXM_NX_REG1[]
         -> output port is 2

    Final flow: unchanged
    Datapath actions: 3
"""

import re
from dataclasses import dataclass, field
from typing import NamedTuple

from vswitchctl.model.datapath_limits import DEPTH, LOOKUPS, MAX_LOOKUPS, Limit
from vswitchctl.model.group import OUR_GROUPS
from vswitchctl.pipeline.cookies import is_ours
from vswitchctl.pipeline.tables import (
    AUDIT_KEY,
    AUDIT_LEARNING,
    AUDIT_RECORD,
    BOND,
    MIRROR_TABLES,
    OUTSIDE_TABLES,
    PUNT,
    UNDERLAY,
)
from vswitchctl.runtime.memo import function_cache

_SIDE_TABLES = frozenset({PUNT.id, AUDIT_KEY.id, AUDIT_LEARNING.id, AUDIT_RECORD.id, *OUTSIDE_TABLES})
"""These tables only report or record a packet, so they are not part of the packet's path."""

_MATCHED_FLOW = r"(?:(?P<match>.*), )?priority (?P<priority>\d+)(?:, cookie (?P<cookie>0x[0-9a-f]+))?"
# Behind a patch port, a miss shows as Open vSwitch's internal flow (add_internal_flows in ofproto-dpif.c).
_MISS = r"No match[.,]|reg0=0x2, priority 0$"
RULE = re.compile(rf"^ *(?P<table>\d+)\. (?:(?P<miss>{_MISS})|{_MATCHED_FLOW})")
"""A pattern for a table lookup, such as ' 0. in_port=1, priority 100, cookie 0x76...' or '10. No match.'."""
_BRIDGE = re.compile(r'^(?P<indent> *)bridge\("(?P<name>[^"]+)"\)$')
_OUTPUT = re.compile(r"(?:-> output port is |output:)(\d+)$")
_TAG = re.compile(r"set_field:(\d+)(?:/\w+)?->vlan_vid$")
_TUNNEL_ID = re.compile(r"set_field:(0x[0-9a-f]+|\d+)->tun_id$")
_FORK = re.compile(r"forked pipeline will be resumed at table (\d+)")
_SEPARATOR_LINE = r"={20,}\n"
_HEADING_LINE = rf"(?!{_SEPARATOR_LINE})[^\n]*\n"  # This is any line other than a separator.
_SECTION = re.compile(rf"\n{_SEPARATOR_LINE}((?:{_HEADING_LINE})+){_SEPARATOR_LINE}")
"""A pattern for a section heading in `ofproto/trace` output. With NAT, a heading has several lines."""
_COMMIT = re.compile(r"ct\(commit(?:,force)?,zone=(\d+)")
_READ_PORT = re.compile(r"(?:tp|tcp|udp|sctp)_(?:src|dst)=\w+(?:/(0x[0-9a-f]+))?")
_WHOLE_PORT = 0xFFFF
_LENGTH_CHECK = re.compile(r"check_pkt_larger\((\d+)\)->")
_MIRROR = re.compile(r"received on port (\S+), which is reserved exclusively for mirroring")
"""A pattern for the trace message that says a packet was dropped on a mirror port.

See xlate_actions in ofproto-dpif-xlate.c.
"""
_MIRROR_TABLE_IDS = frozenset(table.id for table in MIRROR_TABLES)
_FIELD = re.compile(r"(?:NXM_NX|NXM_OF|OXM_OF)_(\w+)")
_ACTION = re.compile(r"[A-Za-z]\w*([:(]\S*)?")
"""A pattern for an action. The remarks that a trace prints among the actions contain spaces."""
_KNOWN_ACTION = re.compile(
    r"(drop|IN_PORT|goto_table|resubmit|clone|conjunction|check_pkt_larger|multipath|learn|meter|note"
    r"|ct|ct_clear|nat|load|move|set_field|write_metadata|push|pop|mod_\w+|dec_ttl"
    r"|push_vlan|pop_vlan|strip_vlan|set_queue|pop_queue|bundle_load)\b"
    r"|output:(\d|\w+\[)|output\(port=TABLE,|controller\(userdata=76\."
)
"""A pattern for the actions of ovs-actions(7) that send the packet nowhere, or to where the parser follows.

An output to the port TABLE sends nothing (see `actions.apart`), and the byte 0x76 marks our own packet-ins.
"""
_GROUP = re.compile(r"group:(\d+)$")
_BUCKET = re.compile(r"bucket (\d+)$")
_OWN_EXITS = frozenset({(BOND.id, "NORMAL"), (UNDERLAY.id, "LOCAL")})
"""The tables and actions with which our flows hand a frame to a bond or to the host, where a trace ends."""
_LIMIT_WARNINGS = {"over max translation depth": DEPTH, f"over {MAX_LOOKUPS} resubmit actions": LOOKUPS}
"""The words with which a trace stops at a limit (xlate_resubmit_resource_check in ofproto-dpif-xlate.c)."""


class TraceStep(NamedTuple):
    """One table lookup in a trace, with the flow that the packet matched.

    `priority` is None if no flow matched. `actions` lists the actions in the order of execution. If the flow
    uses a group, `bucket` is the ID of the chosen bucket, whose actions are included. `exceeded` is the
    limit at which Open vSwitch stopped in this step, if any.
    """

    bridge: str
    table: int
    match: str
    priority: int | None
    cookie: int
    actions: tuple[str, ...]
    bucket: int | None = None
    exceeded: Limit | None = None


def uses_own_group(step: TraceStep) -> bool:
    """Check whether a flow of vswitchctl has passed the packet to a bucket of one of vswitchctl's groups."""
    if step.bucket is None or not is_ours(step.cookie):
        return False
    group = _GROUP.match(step.actions[0])
    return group is not None and int(group[1]) in OUR_GROUPS


@function_cache(1024)
def find_unknown_action(step: TraceStep) -> str:
    """Return an action after which the packet cannot be followed, such as NORMAL or group:1, or ''."""
    actions = step.actions[1:] if uses_own_group(step) else step.actions
    for action in actions:
        if _KNOWN_ACTION.match(action):
            continue
        is_remark = not _ACTION.fullmatch(action)
        if is_remark:
            continue
        is_own_exit = is_ours(step.cookie) and (step.table, action) in _OWN_EXITS
        if not is_own_exit:
            return action
    return ""


class Output(NamedTuple):
    """A copy of the traced packet that leaves a bridge.

    `vid` is the VLAN ID, or None for an untagged frame. `step` is the index of the trace step that sent the
    copy. `vni` is the tunnel ID, or 0 if no flow has set a tunnel ID. A sensor's copy `is_mirrored`.
    """

    bridge: str
    port: int
    vid: int | None
    step: int
    vni: int = 0
    is_mirrored: bool = False


class Fork(NamedTuple):
    """The point at which a traced packet resumes after conntrack (recirculation).

    `flow` contains the packet's header fields and metadata at that point.
    """

    bridge: str
    table: int
    flow: str
    step: int


class LengthCheck(NamedTuple):
    """A point at which a trace branches on the packet's length.

    `step` is the index of the trace step that checks the length, and `table` is the table in which the packet
    continues.
    """

    longest: int
    step: int
    table: int


@dataclass(frozen=True, slots=True)
class Traced:
    """The parsed `ofproto/trace` output for a packet, up to its recirculation through conntrack.

    - `final` holds the packet's fields at the end of the trace.
    - `all_outputs` also has the copies for sensors, which `outputs` leaves out.
    - `commits` lists the conntrack zones in which the connection is committed.
    - `mirror_port` is set if the packet was dropped because it arrived on a mirror's output port.
    - `measured` is the packet length check on the path, if any.
    - `port_bits` has the bits that the tables have read of any transport port, also one of conntrack.

    If there is a length check, the later steps assume a short packet, and `final` shows the packet at the
    check.
    """

    flow: str
    final: str
    steps: tuple[TraceStep, ...]
    all_outputs: tuple[Output, ...]
    forks: tuple[Fork, ...]
    commits: frozenset[int]
    measured: LengthCheck | None = None
    mirror_port: str = ""
    datapath_actions: str = ""
    port_bits: int = _WHOLE_PORT

    @property
    def outputs(self) -> tuple[Output, ...]:
        return tuple(output for output in self.all_outputs if not output.is_mirrored)


class _ForkPoint(NamedTuple):
    """A `Fork` without its packet, which appears only later in the trace."""

    bridge: str
    table: int
    step: int


class _OpenLengthCheck(NamedTuple):
    """A check_pkt_larger action whose outcomes the parser is reading."""

    indent: int
    max_length: int


_NO_STEP = -1


@dataclass
class _BridgeState:
    """The state of the parser while it reads one bridge's section of `ofproto/trace` output.

    Sections are nested if the packet crosses a patch port. `step` is the index of the last matched flow.
    `awaits_first_action` is true until that flow's first action has been read. `step_by_indent` records which
    flow owns the actions at each indentation level.
    """

    bridge: str
    indent: int
    vid: int | None
    vni: int = 0
    step: int = _NO_STEP
    awaits_first_action: bool = False
    step_by_indent: dict[int, int] = field(default_factory=dict)


@dataclass
class _TraceParser:
    """Reads a trace line by line. `actions` has the actions of each step, and `levels` the nested bridges."""

    in_port: int
    steps: list[TraceStep] = field(default_factory=list)
    actions: list[list[str]] = field(default_factory=list)
    outputs: list[Output] = field(default_factory=list)
    forks: list[_ForkPoint] = field(default_factory=list)
    levels: list[_BridgeState] = field(default_factory=list)
    open_length_check: _OpenLengthCheck | None = None
    is_oversized: bool = False
    """True while the lines describe the outcome of that check for an oversized packet."""
    measured: LengthCheck | None = None
    # These are the indentations at which the skipped lines of a side table or a mirror table began, if any.
    side_table_indent: int | None = None
    mirror_indent: int | None = None

    def read_line(self, line: str) -> None:
        text = line.strip()
        indent = len(line) - len(line.lstrip())
        rule = RULE.match(line)
        self._track_length_check(rule, text, indent)
        if self.is_oversized:
            return
        self._track_side_table(rule, indent)
        if self.side_table_indent is not None:
            return
        bridge = _BRIDGE.match(line)
        if bridge:
            self._enter_bridge(len(bridge["indent"]), bridge["name"])
        elif self.levels and text.strip("-"):  # Skip empty lines and the underline of a bridge's name.
            self._leave_bridges(indent)
            self._track_mirrored_copy(rule, indent)
            if self.mirror_indent is not None:
                self._read_mirrored_copy(text)
            elif rule:
                self._read_rule(rule)
            elif text.startswith(">>"):
                self._read_warning(text)
            elif bucket := _BUCKET.match(text):
                self._enter_bucket(int(bucket[1]))
            else:
                self._read_action(text, indent)

    def _read_warning(self, text: str) -> None:
        if "skipping output" in text and self.outputs:
            self.outputs.pop()  # The warning cancels the output that precedes it.
        for words, limit in _LIMIT_WARNINGS.items():
            if words in text and self.steps:
                self.steps[-1] = self.steps[-1]._replace(exceeded=limit)

    def _read_mirrored_copy(self, text: str) -> None:
        """Record only where a copy for a sensor leaves, because the datapath actions list it too."""
        level = self.levels[-1]
        output = _OUTPUT.search(text)
        if output or text.upper() == "IN_PORT":
            port = int(output[1]) if output else self.in_port
            self.outputs.append(Output(level.bridge, port, vid=None, step=level.step, is_mirrored=True))
        elif "skipping output" in text and self.outputs and self.outputs[-1].is_mirrored:
            self.outputs.pop()

    def _track_mirrored_copy(self, rule: re.Match[str] | None, indent: int) -> None:
        """Set `mirror_indent` while the lines are about a copy for a declared sensor, not about the packet.

        A table that a flow's last action visits is not indented further (oftrace_node_print_details in
        ofproto-dpif-trace.c). A lookup at the same indentation therefore still belongs to the copy.
        """
        if _is_foreign_rule(rule):
            self.mirror_indent = None
            return
        if self.mirror_indent is not None:
            is_nested = indent > self.mirror_indent
            is_next_lookup = indent == self.mirror_indent and rule is not None
            if is_nested or is_next_lookup:
                return
        # The line is outside any earlier copy, but it may begin a new one.
        self.mirror_indent = indent if _is_lookup_in(rule, _MIRROR_TABLE_IDS) else None

    def _track_side_table(self, rule: re.Match[str] | None, indent: int) -> None:
        """Set `side_table_indent` while the lines are from a table such as `punt`, which forwards nothing."""
        if _is_foreign_rule(rule):
            self.side_table_indent = None
        elif self.side_table_indent is None or indent <= self.side_table_indent:
            self.side_table_indent = indent if _is_lookup_in(rule, _SIDE_TABLES) else None

    def _track_length_check(self, rule: re.Match[str] | None, text: str, indent: int) -> None:
        """Set `is_oversized` while the lines apply only to an oversized packet.

        After a check_pkt_larger action, Open vSwitch prints both possible outcomes. The outcome for an
        oversized packet comes first, and ends when the indentation decreases.
        """
        new_check = _LENGTH_CHECK.match(text)
        open_check = self.open_length_check
        if new_check:
            self.open_length_check = _OpenLengthCheck(indent, max_length=int(new_check[1]))
            self.is_oversized = False
        elif open_check is not None and text:
            if indent < open_check.indent:
                self.open_length_check = None
                self.is_oversized = False
            elif rule and not self.is_oversized:  # The first lookup after the check begins the outcome.
                self.is_oversized = True
                is_on_first_bridge = len(self.levels) == 1
                if is_on_first_bridge:
                    self.measured = LengthCheck(
                        longest=open_check.max_length, step=len(self.steps) - 1, table=int(rule["table"])
                    )

    def _leave_bridges(self, indent: int) -> None:
        """Pop nested bridges off the parser's stack when the trace returns to a lower indentation."""
        while len(self.levels) > 1 and indent <= self.levels[-1].indent:
            self.levels.pop()

    def _enter_bridge(self, indent: int, bridge: str) -> None:
        self._leave_bridges(indent)
        vid = self.levels[-1].vid if self.levels else None
        self.levels.append(_BridgeState(bridge, indent, vid))

    def _enter_bucket(self, bucket: int) -> None:
        """Let the actions of a group's bucket count as actions of the flow that uses the group."""
        level = self.levels[-1]
        if level.step != _NO_STEP:
            self.steps[level.step] = self.steps[level.step]._replace(bucket=bucket)
            level.awaits_first_action = True

    def _read_rule(self, rule: re.Match[str]) -> None:
        level = self.levels[-1]
        level.step = len(self.steps)
        level.awaits_first_action = True
        self.steps.append(step_of(level.bridge, rule))
        self.actions.append([])

    def _read_action(self, text: str, indent: int) -> None:
        """Read an action, or a remark about its result, which starts with "->"."""
        is_remark = text.startswith("->")
        action_indent = indent - 1 if is_remark else indent  # A remark is indented by one more space.
        step = self._find_owning_step(action_indent)
        self._record_fork_or_output(text, step)
        self._track_vlan_and_tunnel(text)
        if not is_remark and step != _NO_STEP:
            self._record_action(text, step)

    def _find_owning_step(self, indent: int) -> int:
        """Return the index of the step whose actions have this indentation, or `_NO_STEP` if none began."""
        level = self.levels[-1]
        if level.awaits_first_action:
            level.step_by_indent[indent] = level.step
            level.awaits_first_action = False
        return level.step_by_indent.get(indent, level.step)

    def _record_fork_or_output(self, text: str, step: int) -> None:
        level = self.levels[-1]
        fork = _FORK.search(text)
        if fork:
            self.forks.append(_ForkPoint(level.bridge, table=int(fork[1]), step=step))
        output = _OUTPUT.search(text)
        if output:
            port = int(output[1])
            self.outputs.append(Output(level.bridge, port, vid=level.vid, step=step, vni=level.vni))
        elif text.upper() == "IN_PORT":
            self.outputs.append(Output(level.bridge, self.in_port, vid=level.vid, step=step))

    def _track_vlan_and_tunnel(self, text: str) -> None:
        level = self.levels[-1]
        tag = _TAG.match(text)
        tunnel_id = _TUNNEL_ID.match(text)
        if tag:
            level.vid = int(tag[1]) & 0xFFF  # The next higher bit only says that a tag is present.
        elif tunnel_id:
            level.vni = int(tunnel_id[1], base=0)
        elif text == "pop_vlan":
            level.vid = None

    def _record_action(self, text: str, step: int) -> None:
        executed = self.actions[step]
        # Ignore a `drop` line directly after a ct action, because the packet is not really dropped.
        if text == "drop" and executed and executed[-1].startswith("ct("):
            return
        executed.append(_shorten_fields(text))


@function_cache(1024)
def _shorten_fields(action: str) -> str:
    """Shorten the names of fields, for example from NXM_NX_REG1 to reg1."""
    return _FIELD.sub(lambda name: name[1].lower(), action)


def step_of(bridge: str, rule: re.Match[str]) -> TraceStep:
    """Return the lookup in a line that matches `RULE`, without its actions."""
    return TraceStep(
        bridge=bridge,
        table=int(rule["table"]),
        match=rule["match"] or "",
        priority=None if rule["miss"] else int(rule["priority"]),
        cookie=int(rule["cookie"] or "0", 16),
        actions=(),
    )


def _is_lookup_in(rule: re.Match[str] | None, table_ids: frozenset[int]) -> bool:
    return rule is not None and int(rule["table"]) in table_ids


def _is_foreign_rule(rule: re.Match[str] | None) -> bool:
    """Check whether a line shows another program's flow. It could send a copy anywhere, so it is kept."""
    if rule is None or rule["miss"]:
        return False
    return not is_ours(int(rule["cookie"] or "0", 16))


def parse_trace(text: str) -> Traced:
    """Parse `ofproto/trace` output up to the point at which the packet enters conntrack.

    The result records where the packet resumes after conntrack, but not the steps that follow. Raises
    ValueError if the text is not a trace.
    """
    first_section, *later_sections = _SECTION.split(f"\n{text}")
    flow = text_after("Flow: ", first_section)
    if flow is None:
        raise ValueError(f"the output does not contain a packet trace: {text[:200]!r}")
    port = re.search(r"in_port=(\d+)", flow)
    _, _, after_flow = first_section.partition(flow)
    lookups, _, _ = after_flow.partition("\nFinal flow:")
    reader = _read_lookups(lookups, int(port[1]) if port else 0)
    final = text_after("Final flow: ", first_section) or "unchanged"
    forks = _complete_forks(reader.forks, later_sections, flow)
    datapath_actions = text_after("Datapath actions: ", first_section) or ""
    mirror = _MIRROR.search(first_section)
    return Traced(
        flow=flow,
        final=flow if final == "unchanged" else final,
        steps=tuple(reader.steps),
        all_outputs=tuple(reader.outputs),
        forks=tuple(forks),
        commits=frozenset(int(zone) for zone in _COMMIT.findall(datapath_actions)),
        measured=reader.measured,
        mirror_port=mirror[1] if mirror else "",
        datapath_actions=datapath_actions,
        port_bits=_find_port_bits(text_after("Megaflow: ", first_section)),
    )


@function_cache(512)
def _read_lookups(text: str, in_port: int) -> _TraceParser:
    """Return a parser that has read the text. It is shared, because many packets match the same flows."""
    reader = _TraceParser(in_port)
    for line in text.split("\n"):
        reader.read_line(line)
    for number, actions in enumerate(reader.actions):
        reader.steps[number] = reader.steps[number]._replace(actions=tuple(actions))
    return reader


def _find_port_bits(megaflow: str | None) -> int:
    if megaflow is None:
        return _WHOLE_PORT
    bits = 0
    for mask in _READ_PORT.findall(megaflow):
        bits |= int(mask, 16) if mask else _WHOLE_PORT
    return bits


def _complete_forks(points: list[_ForkPoint], sections: list[str], original_flow: str) -> list[Fork]:
    """Add the packet to each fork. In `sections`, the headings and the contents alternate."""
    headings = sections[::2]
    contents = sections[1::2]
    resumed_flows = []
    for heading, content in zip(headings, contents, strict=False):
        if "recirc" in heading:
            resumed_flows.append(text_after("Flow: ", content) or original_flow)
    # Open vSwitch prints one "recirc" section per recirculating ct action, so pair them in order.
    return [
        Fork(bridge=point.bridge, table=point.table, flow=flow, step=point.step)
        for point, flow in zip(points, resumed_flows, strict=False)
    ]


def text_after(word: str, text: str) -> str | None:
    """Return the rest of the first line that begins with `word`, or None."""
    _, found, rest = f"\n{text}".partition(f"\n{word}")
    line, _, _ = rest.partition("\n")
    return line if found else None


_ND_OPTIONS = frozenset({"nd_sll", "nd_tll"})
"""The fields that hold the MAC address in an IPv6 neighbour discovery message.

A solicitation uses nd_sll, and an advertisement uses nd_tll. A trace prints both fields, and fills the unused
field with zeroes.
"""

_BRIDGE_LOCAL_FIELDS = frozenset(
    {"eth", "recirc_id", "dp_hash", "in_port", "vlan_tci", "dl_vlan", "dl_vlan_pcp", "vlan_tci1"}
)


def headers(flow: str, *, registers: bool = False) -> dict[str, str]:
    """Convert a packet that a trace printed into fields that `ofproto/trace` accepts as input.

    A protocol keyword such as 'tcp' has the value ''. The result omits the fields that are local to a bridge:
    the port, the VLAN tag, the hash and the conntrack state. Registers are included only if `registers` is
    true.
    """
    words = {}
    for word in flow.split(","):
        name, _, value = word.partition("=")
        words[name] = value
    transport = _find_transport(words)
    fields = {}
    for name, value in words.items():
        if name in _BRIDGE_LOCAL_FIELDS or name.startswith("ct_"):
            continue
        if name.startswith(("reg", "xreg", "metadata")) and not registers:
            continue
        if name in _ND_OPTIONS and not value.strip("0:"):  # The address consists of zeroes.
            continue
        if "icmp6" in words and name in ("icmp_type", "icmp_code"):
            # A trace prints ICMPv6 fields with their ICMPv4 names, but refuses these names as input.
            fields[name.replace("icmp", "icmpv6")] = value
        elif transport and name in ("tp_src", "tp_dst"):
            fields[name.replace("tp", transport)] = value
        else:
            fields[name] = value
    return fields


def _find_transport(words: dict[str, str]) -> str | None:
    for protocol in ("tcp", "udp", "sctp"):
        if protocol in words or f"{protocol}6" in words:
            return protocol
    return None


def vlan_of(flow: str) -> str:
    """Return the VLAN ID of a packet that a trace printed, or '' if the packet is untagged."""
    match = re.search(r"(?:^|,)dl_vlan=(\d+)(?:,|$)", flow)
    return match[1] if match else ""


def flow_text(fields: dict[str, str]) -> str:
    """Join fields into an input for `ofproto/trace`.

    Protocol keywords come first, because they are prerequisites of the other fields.
    """
    keywords = [name for name, value in fields.items() if not value]
    assignments = [f"{name}={value}" for name, value in fields.items() if value]
    return ",".join([*keywords, *assignments])
