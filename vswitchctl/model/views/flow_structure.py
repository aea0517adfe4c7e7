"""Convert the text of a flow's match and actions into values that a program can use.

The text is the source, so that the flows of a host with an older release get the same values.
"""

import re
from collections.abc import Iterator
from functools import lru_cache

from pydantic import Field

from vswitchctl.model.views.common import View

Value = int | str

_NUMBER = re.compile(r"0x[0-9a-f]+|0|[1-9][0-9]*")
_ACTION = re.compile(r"(?P<type>\w+)(?:\((?P<inner>.*)\)|:(?P<value>.*?))?(?:->(?P<field>[^()]+))?")
_NESTING = ("clone", "exec", "write_actions")
_PORTS = ("in_port", "NORMAL", "LOCAL", "FLOOD", "ALL", "CONTROLLER", "TABLE", "ANY")


class ActionView(View):
    """An action or an instruction of a flow, with the names of ovs-actions(7)."""

    type: str = Field(description="The name of the action, such as `output`, `set_field` or `ct`.")
    value: Value | None = Field(
        None, description="The operand, such as the port of `output` or the source of `move`."
    )
    field: str = Field("", description="The field that the action writes.")
    arguments: tuple[str, ...] = Field((), description="The arguments in parentheses, such as `table=40`.")
    actions: tuple[ActionView, ...] = Field(
        (), description="The actions inside `clone`, `ct` or `write_actions`."
    )


def match_fields(text: str) -> dict[str, Value]:
    """Return the fields of a match. An address, and a value with a mask, stay text."""
    fields = {}
    for item in filter(None, _split(text)):
        name, _, value = item.partition("=")
        fields[name] = _value(value)
    return fields


@lru_cache(maxsize=1024)
def action_list(text: str) -> tuple[ActionView, ...]:
    """Return the actions of a flow, of which a flow that drops packets has none."""
    return tuple(_action(item) for item in _split(text) if item != "drop")


def _value(text: str) -> Value:
    return int(text, 0) if _NUMBER.fullmatch(text) else text


def _action(text: str) -> ActionView:
    if text in _PORTS:
        return ActionView(type="output", value=text.upper())
    if text.startswith("CONTROLLER:"):
        return ActionView(
            type="output", value="CONTROLLER", arguments=(text.replace("CONTROLLER:", "max_len="),)
        )
    if text.startswith("pop:"):
        return ActionView(type="pop", field=text.removeprefix("pop:"))
    if text.startswith("set_mpls_ttl("):  # Its operand is in parentheses only in the syntax of ovs-ofctl.
        text = text.replace("(", ":").removesuffix(")")
    parts = _ACTION.fullmatch(text)
    if parts is None:
        return ActionView(type="unknown", value=text)
    if parts["type"] in _NESTING:
        return ActionView(type=parts["type"], actions=action_list(parts["inner"]))
    arguments = []
    nested: tuple[ActionView, ...] = ()
    for argument in _split(parts["inner"] or ""):
        if argument.startswith("exec("):
            nested = _action(argument).actions
        else:
            arguments.append(argument)
    value = parts["value"]
    is_undecoded = parts["type"] in ("action", "instruction")
    return ActionView(
        type=parts["type"],
        value=value if value is None or is_undecoded else _value(value),
        field=parts["field"] or "",
        arguments=tuple(arguments),
        actions=nested,
    )


def _split(text: str) -> Iterator[str]:
    """Yield the parts between the commas that are outside all parentheses."""
    depth = 0
    start = 0
    for position, character in enumerate(text):
        if character == "(":
            depth += 1
        elif character == ")":
            depth -= 1
        elif character == "," and not depth:
            yield text[start:position]
            start = position + 1
    if text:
        yield text[start:]
