"""Put into words what the stored generations did with some traffic."""

from collections.abc import Iterator
from datetime import datetime
from typing import Final

from vswitchctl.cli.plan_text import address_lines, change_lines, traffic_lines, without_styles
from vswitchctl.runtime.plurals import counted
lazy from vswitchctl.model.views.history import (
    GenerationImpact,
    Horizon,
    TraceHistory,
    TrafficHistory,
    TrafficPeriod,
    Turn,
)

MAX_CHANGES: Final = 3

_JOINED_VMS: Final = "a VM that has joined by name is judged by its present port group and address"


def format_time(time: datetime | None) -> str:
    """Format the time of a generation in the local time zone."""
    return f"{time.astimezone():%Y-%m-%d %H:%M:%S}" if time is not None else ""


def describe_impact(view: GenerationImpact, *, verbose: bool) -> Iterator[str]:
    declared = view.declared
    yield f"Topology {view.topology}, {_name_generation(view)}:"
    lines = [
        *change_lines(declared.changes, verbose=verbose),
        *address_lines(declared.addresses, verbose=verbose),
    ]
    lines += traffic_lines(declared, verbose=verbose, offers_impact=False)
    yield from map(without_styles, lines)
    if view.joined_vms:
        yield f"note: {_JOINED_VMS}"


def describe_periods(view: TrafficHistory) -> Iterator[str]:
    ends = [period.begins for period in view.periods[1:]]
    for period, end in zip(view.periods, (*ends, None), strict=False):
        yield _name_period(period, end)
        if period.begins.changes or period is not view.periods[0]:
            yield f"  began with {_name_generation(period.begins)}"
            yield from (f"    {text}" for text in _describe_changes(period.begins))
        yield from (f"  allows {scope}" for scope in period.scope)
        yield f"  because {period.reason}" + (f" ({period.line})" if period.line else "")
    yield f"note: {_describe_horizon(view.horizon)}"
    if view.horizon.joined_vms:
        yield f"note: {_JOINED_VMS}"


def describe_trace_history(view: TraceHistory) -> Iterator[str]:
    horizon = view.horizon
    if horizon is None:
        yield f"unknown, because {view.unknown}"
        return
    if view.ended is not None:
        allowed = "allowed" if view.certain else "possibly allowed"
        yield f"{allowed} until {_name_generation(view.ended)}"
        yield from _describe_changes(view.ended)
    elif view.certain:
        yield f"no earlier generation allowed the packet; {_describe_horizon(horizon)}"
        if horizon.joined_vms:  # The VM may have had another port group then.
            yield _JOINED_VMS
    else:
        yield f"unknown, because {_describe_horizon(horizon)}"


def _name_period(period: TrafficPeriod, end: Turn | None) -> str:
    first = period.begins.generation
    last = period.last_generation
    generations = f"generation {first}" if first == last else f"generations {first} to {last}"
    since = format_time(period.begins.time) or "an unknown time"
    until = (format_time(end.time) or "an unknown time") if end else "now"
    return f"{period.verdict} from {since} until {until} ({generations})"


def _name_generation(view: Turn | GenerationImpact) -> str:
    by = f" by {view.by}" if view.by else ""
    when = f" at {format_time(view.time)}" if view.time else ""
    kind = f" (a {view.kind})" if view.kind in ("rollback", "destroy") else ""
    return f"generation {view.generation}{kind}{by}{when}"


def _describe_changes(turn: Turn) -> Iterator[str]:
    if not turn.changes:
        yield turn.summary
    yield from map(without_styles, change_lines(turn.changes[:MAX_CHANGES], verbose=False))
    omitted = len(turn.changes[MAX_CHANGES:]) + turn.more
    if omitted:
        yield f"and {counted(omitted, 'more change')}"


def _describe_horizon(horizon: Horizon) -> str:
    if not horizon.generation:
        return "the search has reached its work limit before it could examine a generation"
    oldest = f"generation {horizon.generation}" + (f" of {format_time(horizon.time)}" if horizon.time else "")
    if horizon.complete:
        return f"the search goes back to {oldest}"
    return f"the search has reached its work limit at {oldest}"
