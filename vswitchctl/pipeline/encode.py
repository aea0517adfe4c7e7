"""Encode OpenFlow flows as bytes, and check that their tables allow their matches and actions.

For speed, similar flows share a precomputed `Template`. A `TemplateSet` encodes several related flows at
once. Matches are encoded exactly as Open vSwitch encodes them, so they can be compared with a flow dump byte
for byte.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import cached_property, partial, reduce
from operator import and_, or_
from typing import NoReturn

from vswitchctl.errors import InternalError
from vswitchctl.model.flow import Entry, Flow, FlowTable
from vswitchctl.pipeline.actions import Action, names, pad, size
from vswitchctl.pipeline.fields import Field
from vswitchctl.pipeline.layout import Layout, Number, Part, Term, Var, joined, number
from vswitchctl.pipeline.packer import generate_packer
from vswitchctl.pipeline.registers import Bits
from vswitchctl.pipeline.stages import STAGE_AHEAD
from vswitchctl.pipeline.tables import BY_ID, NEXT, Table
from vswitchctl.runtime.grouping import without_duplicates

__all__ = ["Match", "MatchValue", "Template", "TemplateSet", "Var", "flow"]

MatchValue = int | tuple[int | Var, int] | Var
"""The value of a match field: an exact value, a (value, mask) pair, or a template variable."""

Match = Mapping[Field | Bits, MatchValue]
"""The match of a flow: a mapping from each field or register bit range to its required value.

Several bit ranges of one register are encoded as a single masked match.
"""

# The OpenFlow instruction types (ofp_instruction_type, OpenFlow 1.4.1 section 7.2.4).
_GOTO_TABLE = 1
_APPLY_ACTIONS = 4
_METER = 6


_MAX_INSTRUCTION_BYTES = 0xFFFF
"""The maximum length of an OpenFlow instruction in bytes, because its length field has 16 bits."""

_COOKIE = "cookie"


class _FieldMatch:
    """A builder that combines several bit ranges of one match field into a single value and mask."""

    def __init__(self, field: Field) -> None:
        self.field = field
        self.mask = 0
        self.base = 0
        self.terms: list[Term] = []
        self.allowed_bits: list[tuple[str, int]] = []

    def add(self, value: int | Var, mask: int, offset: int) -> None:
        shifted = mask << offset
        if self.mask & shifted:
            raise InternalError(
                f"a flow matches bits {self.mask & shifted:#x} of field '{self.field.name}' twice"
            )
        self.mask |= shifted
        if isinstance(value, Var):
            self.terms.append(Term(value.name, offset))
            self.allowed_bits.append((value.name, mask))
        elif value & ~mask:
            raise InternalError(
                f"value {value:#x} of field '{self.field.name}' has bits outside the mask {mask:#x}"
            )
        else:
            self.base |= value << offset

    def parts(self) -> Iterator[Part]:
        """Yield the encoded OXM entry for the field, or nothing if the mask is empty."""
        field = self.field
        if not self.mask:
            return
        is_full = self.mask == field.full and not field.always_masked
        if not is_full and not field.maskable:
            raise InternalError(f"field '{field.name}' cannot be matched with a mask")
        yield (field.header if is_full else field.masked_header).to_bytes(4, "big") + field.experimenter
        if self.terms:
            yield Number(field.length, self.base, terms=tuple(self.terms), limit=tuple(self.allowed_bits))
        else:
            yield self.base.to_bytes(field.length, "big")
        if not is_full:
            yield self.mask.to_bytes(field.length, "big")


def _collect_fields(table: Table, match: Match) -> dict[str, _FieldMatch]:
    fields: dict[str, _FieldMatch] = {}
    for target, match_value in match.items():
        if target.name not in table.matches:
            raise InternalError(f"table '{table.name}' does not allow a match on field '{target.name}'")
        if isinstance(target, Bits):
            field = target.field
            offset = target.offset
            width = target.width
        else:
            field = target
            offset = 0
            width = target.bits
        full = (1 << width) - 1
        value, mask = match_value if isinstance(match_value, tuple) else (match_value, full)
        if mask & ~full:
            raise InternalError(f"mask {mask:#x} is wider than field '{target.name}'")
        fields.setdefault(field.name, _FieldMatch(field)).add(value, mask, offset)
    return fields


def _check_prerequisites(fields: Mapping[str, _FieldMatch]) -> None:
    for field_match in fields.values():
        for prerequisite in field_match.field.prereq:
            required_match = fields.get(prerequisite.field)
            if (
                required_match is None
                or required_match.terms  # A variable could have any value.
                or (required_match.base & prerequisite.mask) not in prerequisite.values
            ):
                raise InternalError(
                    f"a match on field '{field_match.field.name}' requires that field '{prerequisite.field}' "
                    f"has one of these values: {sorted(prerequisite.values)}"
                )


def _encode_match(table: Table, match: Match) -> list[Part]:
    fields = _collect_fields(table, match)
    _check_prerequisites(fields)
    ordered = sorted(fields.values(), key=lambda field_match: field_match.field.order)
    return [part for field_match in ordered for part in field_match.parts()]


def _check_actions(table: Table, actions: Sequence[Action], goto: Table | None) -> None:
    for action in actions:
        if not action.sets <= table.sets:
            refused = ", ".join(sorted(action.sets - table.sets))
            raise InternalError(
                f"table '{table.name}' does not allow action {action.name} to set field '{refused}'"
            )
    for next_table in (*(action.goes_to for action in actions), goto):
        if next_table is not None and next_table.name not in table.next:
            raise InternalError(
                f"table '{table.name}' is not allowed to send packets to table '{next_table.name}'"
            )
    if goto is not None and goto.id <= table.id:
        raise InternalError(
            f"goto_table cannot go backwards from table '{table.name}' to table '{goto.name}'"
        )


def _resolve_next(table: Table) -> Table:
    """Return the table that `goto=NEXT` jumps to: the first built-in table of the next stage.

    If plugins add tables in between, `inserted_tables.py` adjusts the jump later.
    """
    stage = STAGE_AHEAD.get(table.id)
    if stage is None:
        raise InternalError(f"table '{table.name}' cannot use goto=NEXT, because no stage follows it")
    entry = BY_ID[stage.entry_id]
    # A plugin's table may always continue with its stage. A built-in table must declare the jump.
    if table.id not in stage.free_ids:
        _check_actions(table, (), entry)
    return entry


def _encode_meter(table: Table, meter: int | Var | None) -> list[Part]:
    """Encode the meter instruction of a flow.

    As in Open vSwitch, the meter comes before all other instructions. A packet over the rate limit is
    therefore dropped before any action runs.
    """
    if meter is None:
        return []
    if "meter" not in table.sets:
        raise InternalError(f"table '{table.name}' does not allow a meter")
    return [_instruction_header(_METER, length=8), *number(4, meter, limit=0xFFFFFFFF)]


def _instruction_header(kind: int, length: int) -> bytes:
    return kind.to_bytes(2, "big") + length.to_bytes(2, "big")


def _encode_instructions(actions: Sequence[Action], goto: Table | None) -> list[Part]:
    body = joined(part for action in actions for part in action.parts)
    parts: list[Part] = []
    if body:
        length = size(body) + 8
        if length > _MAX_INSTRUCTION_BYTES:
            raise InternalError(
                f"a flow is too large for an OpenFlow message: its {len(actions)} actions need {length} bytes"
            )
        padding = bytes(4)
        parts += [_instruction_header(_APPLY_ACTIONS, length) + padding, *body]
    if goto is not None:
        parts += pad([_instruction_header(_GOTO_TABLE, length=8) + bytes([goto.id])])
    return parts


class _TemplateBase:
    """The base class of flow templates, which are OpenFlow flows with variables to fill in.

    To build a flow, pass a cookie and a value for each variable. `tables` holds the table names for error
    messages.
    """

    def __init__(self, tables: str, variables: tuple[str, ...], parts: Sequence[Part]) -> None:
        self.vars = variables
        self._tables = tables
        self._names = (_COOKIE, *variables)
        self._forbidden_masks = _forbidden_bits(self._names, parts)

    def _row(self, cookie: int, values: Mapping[str, int]) -> tuple[int, ...]:
        """Return a tuple of the cookie followed by `values`, in the order of the names in `self.vars`."""
        if tuple(values) == self.vars:
            return (cookie, *values.values())
        return self._in_order(cookie, values)

    def _in_order(self, cookie: int, values: Mapping[str, int]) -> tuple[int, ...]:
        if values.keys() != set(self.vars):
            given = ", ".join(sorted(values))
            expected = ", ".join(self.vars)
            raise InternalError(
                f"a flow template for {self._tables} needs the variables ({expected}), but received the "
                f"variables ({given})"
            )
        return (cookie, *[values[name] for name in self.vars])


def _raise_invalid_row(
    tables: str, names: Sequence[str], forbidden_masks: Sequence[int], row: Sequence[int]
) -> NoReturn:
    """Raise InternalError because a template received the wrong number of values or an oversized value."""
    if len(row) != len(names):
        raise InternalError(
            f"a flow template for {tables} received {len(row)} values, but needs one value for each of "
            f"these variables: {', '.join(names)}"
        )
    oversized = [
        (name, value)
        for name, value, forbidden in zip(names, row, forbidden_masks, strict=True)
        if value & forbidden
    ]
    name, value = oversized[0]
    raise InternalError(
        f"in a flow template for {tables}, the value {value:#x} of variable '{name}' does not fit its "
        "field or mask"
    )


class Template(_TemplateBase):
    """A template for OpenFlow flows that differ only in a few values, such as a port number.

    - The timeouts are in seconds, and 0 disables a timeout.
    - `flags` contains ofp_flow_mod_flags.
    - `meter` is the ID of a meter that is applied before the actions.
    - `vars` lists the variable names in the order: match, actions, meter, priority.

    The constructor raises InternalError if the table does not allow the match or the actions.
    """

    def __init__(
        self,
        table: Table,
        priority: int | Var,
        match: Match,
        actions: Sequence[Action] = (),
        goto: Table | None = None,
        *,
        idle_timeout: int = 0,
        hard_timeout: int = 0,
        flags: int = 0,
        meter: int | Var | None = None,
    ) -> None:
        if goto is NEXT:
            _check_actions(table, actions, None)
            goto = _resolve_next(table)
        else:
            _check_actions(table, actions, goto)
        table_and_priority = joined([bytes([table.id]), *number(2, priority, limit=0xFFFF)])
        cookie_parts = number(8, Var(_COOKIE), limit=(1 << 64) - 1)
        timeouts_and_flags = b"".join(
            value.to_bytes(2, "big") for value in (idle_timeout, hard_timeout, flags)
        )
        key: list[Part] = [*table_and_priority, *_encode_match(table, match)]
        value: list[Part] = [
            *cookie_parts,
            timeouts_and_flags,
            *_encode_meter(table, meter),
            *_encode_instructions(actions, goto),
        ]
        super().__init__(
            f"table '{table.name}'", _variable_names(match, actions, meter, priority), [*key, *value]
        )
        self._layout = Layout([*key, *value], self._names)
        self.table = table
        self.parts = key, value
        self._key_size = size(key)

    def __call__(self, cookie: int, **values: int) -> Flow:
        """Encode one flow. Raises InternalError if a variable is missing, unknown or too large."""
        row = self._row(cookie, values)
        if any(
            map(and_, row, self._forbidden_masks, strict=False)
        ):  # A value has one of its forbidden bits set.
            _raise_invalid_row(self._tables, self._names, self._forbidden_masks, row)
        data = self._layout.one(row)
        return Flow(data[: self._key_size], data[self._key_size :])

    def each(self, cookie: int, name: str, column: Sequence[int], **values: int) -> Iterable[Entry]:
        """Encode a series of flows that differ in only one match value, such as an IP address.

        `name` is the template variable that differs, and `column` lists its values. All flows share the same
        actions, so the actions must not use this variable.

        Raises InternalError if a variable is missing, unknown or too large.
        """
        if name in self._outside_match:
            raise InternalError(
                f"variable '{name}' is allowed only in the match fields of the flow template for "
                f"{self._tables}"
            )
        # Encode one flow with the bitwise OR of all values. This checks at once that each value fits, and
        # it produces the cookie and the instructions that all flows share.
        values[name] = reduce(or_, column, 0)
        _, shared_value = self(cookie, **values)
        row = self._row(cookie, values)
        count = len(column)
        # Every other variable has the same value in all flows.
        columns = [
            column if variable == name else (value,) * count
            for variable, value in zip(self._names, row, strict=True)
        ]
        return [(data[: self._key_size], shared_value) for data in self._layout.many(columns, count)]

    @cached_property
    def _outside_match(self) -> frozenset[str]:
        _, value_parts = self.parts
        numbers = (part for part in value_parts if isinstance(part, Number))
        return frozenset(term.var for part in numbers for term in part.terms)

    def rows(self, rows: Iterable[tuple[int, ...]]) -> FlowTable:
        """Encode one flow per tuple. A tuple holds the cookie, then a value for each name in `self.vars`."""
        columns = list(zip(*rows, strict=True))
        if not columns:
            return {}
        if len(columns) != len(self._names):
            raise InternalError(
                f"cannot build flows from a template: each flow needs {len(self._names)} values, but "
                f"has {len(columns)} (names of the required values: {', '.join(self._names)})"
            )
        # The bitwise OR of a column has a forbidden bit if any value in the column has one.
        column_bits = (reduce(or_, column) for column in columns)
        if any(map(and_, column_bits, self._forbidden_masks, strict=False)):
            for row in zip(*columns, strict=True):  # Find the first invalid row for the error message.
                if any(map(and_, row, self._forbidden_masks, strict=False)):
                    _raise_invalid_row(self._tables, self._names, self._forbidden_masks, row)
        packed = self._layout.many(columns, len(columns[0]))
        return {data[: self._key_size]: data[self._key_size :] for data in packed}


class TemplateSet(_TemplateBase):
    """A set of flow templates that are filled in together, such as the templates for one port.

    All templates receive the same cookie and the same values. `vars` lists their variables in order of
    appearance. To save memory, identical instructions are stored only once.
    """

    def __init__(self, *templates: Template) -> None:
        # Each flow has two halves: its key with the match, and its value with the instructions.
        self._halves = [tuple(half) for template in templates for half in template.parts]
        variables = dict.fromkeys(name for template in templates for name in template.vars)
        tables = ", ".join(dict.fromkeys(template.table.name for template in templates))
        super().__init__(
            f"tables '{tables}'", tuple(variables), [part for half in self._halves for part in half]
        )

    def __call__(self, cookie: int, **values: int) -> Iterator[Entry]:
        """Encode one flow from each template.

        Raises InternalError if a variable is missing, unknown or too large.
        """
        return self.of(*self._row(cookie, values))

    @cached_property
    def of(self) -> Callable[..., Iterator[Entry]]:
        """Return a function that encodes one flow from each template in this set.

        Call the function with the flow cookie, followed by a value for each variable in `self.vars`. It
        raises InternalError if a value is too large.
        """
        refuse = partial(_raise_invalid_row, self._tables, self._names, self._forbidden_masks)
        return generate_packer(
            list(zip(self._names, self._forbidden_masks, strict=True)), self._halves, refuse
        )


def _variable_names(
    match: Match, actions: Sequence[Action], *meter_and_priority: int | Var | None
) -> tuple[str, ...]:
    """Return the names of a flow template's variables, in order of first appearance."""
    without_masks = (value[0] if isinstance(value, tuple) else value for value in match.values())
    in_match = [value.name for value in without_masks if isinstance(value, Var)]
    in_meter_and_priority = [value.name for value in meter_and_priority if isinstance(value, Var)]
    return without_duplicates([*in_match, *names(actions), *in_meter_and_priority])


def _forbidden_bits(columns: Sequence[str], parts: Sequence[Part]) -> tuple[int, ...]:
    """For each template variable, return a mask of the bits that do not fit into its OpenFlow field."""
    allowed = dict.fromkeys(columns, -1)  # In -1, all bits are set.
    for part in parts:
        if isinstance(part, Number):
            for name, bits in part.limit:
                allowed[name] &= bits
    return tuple(~allowed[name] for name in columns)


def flow(
    table: Table,
    priority: int,
    match: Match,
    actions: Sequence[Action] = (),
    goto: Table | None = None,
    *,
    cookie: int = 0,
) -> Flow:
    """Encode a single flow that needs no reusable template, such as a flow that floods to a list of ports."""
    return Template(table, priority, match, actions, goto)(cookie)
