"""Replace the names and the addresses of others in the views that a tenant gets."""

from __future__ import annotations

import re
from collections.abc import Callable, Set
from functools import partial
from typing import Any, Final, TypeVar, cast

from vswitchctl.api.tenant_addresses import HIDDEN, KnownAddresses
from vswitchctl.model.views.common import View
from vswitchctl.model.views.health import HealthView
from vswitchctl.model.views.trace import TraceView, Way
from vswitchctl.pipeline.tables import EXIT_GUARD
from vswitchctl.runtime.memo import function_cache

PLACEHOLDER: Final = "(outside)"

GUARDED: Final = "dropped: the exit host does not accept this packet"

_MESSAGE_FIELDS: Final = ("reason", "remedy", "problem")

V = TypeVar("V", bound=View)


def redact(view: V, names: Set[str]) -> V:
    """Return a view in whose texts the given names are replaced, wherever one stands as a whole word."""
    if not names:
        return view
    redacted: V = _rewrite(view, partial(_pattern(frozenset(names)).sub, PLACEHOLDER))
    return redacted


def conceal_in_messages(view: V, known: KnownAddresses) -> V:
    """Return a view whose messages, which the host has written, contain no foreign address."""
    if isinstance(view, HealthView):
        return cast("V", _rewrite(view, known.conceal))
    messages = {name: known.conceal(text) for name in _MESSAGE_FIELDS if (text := vars(view).get(name))}
    return view.model_copy(update=messages) if messages else view


def conceal_in_trace(view: TraceView, known: KnownAddresses) -> TraceView:
    """Return a trace without foreign addresses. The flows that contain some keep only their origin."""
    for direction, path in (("forth", view.forth), ("back", view.back)):
        if path is not None:
            concealed = _conceal_flows(path, known)
            summary = view.sentence.replace(path.sentence, concealed.sentence)
            view = view.model_copy(update={direction: concealed, "sentence": summary})
    known = known.including(view.forth.packet)
    return cast("TraceView", _rewrite(view, known.conceal))


def _conceal_flows(path: Way, known: KnownAddresses) -> Way:
    known = known.including(path.packet)
    blank = {"priority": 0, "match": HIDDEN, "actions": (), "words": HIDDEN}
    hops = tuple(hop if known.may_read(hop) else hop.model_copy(update=blank) for hop in path.hops)
    path = path.model_copy(update={"hops": hops})
    if not hops or hops[-1].table != EXIT_GUARD.name or path.verdict == "delivered":
        return path
    # The precise reason would tell whether the destination belongs to a host or to another topology.
    stages = [stage.model_copy(update={"text": GUARDED}) if stage.stops else stage for stage in path.stages]
    return path.model_copy(update={"sentence": GUARDED, "stages": tuple(stages)})


@function_cache(maxsize=256)
def _pattern(names: frozenset[str]) -> re.Pattern[str]:
    words = "|".join(map(re.escape, names))
    # A single hyphen or a dot can be part of a longer name, but "--" separates the ends in a link's name.
    name_start = r"(?:(?<=--)|(?<![\w.-]))"
    name_end = r"(?:(?=--)|(?![\w-]|\.\w))"
    return re.compile(f"{name_start}(?:{words}){name_end}")


def _rewrite(value: Any, change: Callable[[str], str]) -> Any:
    if type(value) is str:
        return change(value)
    if type(value) is tuple:
        return tuple(_rewrite(item, change) for item in value)
    if isinstance(value, View):
        fields = {name: item for name, item in vars(value).items() if name not in _KEYWORD_FIELDS}
        return value.model_copy(update={name: _rewrite(item, change) for name, item in fields.items()})
    return value


_KEYWORD_FIELDS: Final = frozenset(
    {"topology", "tenant", "host", "bridge", "kind", "status", "verdict", "table"}
)
"""These fields never name a network or an uplink, although their value may be spelled like one."""
