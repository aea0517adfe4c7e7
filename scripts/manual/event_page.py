"""Generate the reference of the events from their declarations in the code."""

import ast
import inspect
from itertools import pairwise

from markup import escape, page, table

from vswitchctl.api.routes.events import MAX_SUBSCRIBERS
from vswitchctl.diagnostics.telemetry.derive_events import MAX_EVENTS_PER_KIND
from vswitchctl.diagnostics.telemetry.journal import MAX_ACL_LINES, MAX_EVENTS
from vswitchctl.model.views.events import EventKind, EventView

INTRODUCTION = """\
Each daemon records what happens on its host as events. [How to monitor a site](../how-to/monitor.md) shows
how to read and follow them."""

KINDS = """\
You can filter events by a full kind, such as `port.down`, or by its first part, such as `port`."""

HOST_FIELD = """\
`vswitchctl events --json` adds the field `host`, which names the host that recorded the event."""

STORAGE = f"""\
A daemon keeps its latest {MAX_EVENTS:,} events. It saves them after a second in two files of at most 2 MiB
in its state directory, so they survive a restart. The latest {MAX_ACL_LINES:,} `acl.log` events have a buffer
of their own, which is not saved.

If a topology causes more than {MAX_EVENTS_PER_KIND} events of one kind at once, the daemon records a single
summary instead, whose `fields.count` is the number of events that it replaces."""

STREAM = f"""\
`GET /api/v1/events` opens a stream of server-sent events (SSE) from one host. It begins with the stored
events, and continues with each new one. To resume an interrupted stream, send the ID of the last event that
you received in the header `Last-Event-ID`. If you read too slowly, an `events.lost` event reports how many
events you have missed. A daemon serves at most {MAX_SUBSCRIBERS:,} streams at the same time.

To get the recent events of all hosts in one reply, call `GET /api/v1/events:latest?seconds=600`."""


def read_meanings() -> dict[str, str]:
    """Return the docstring of each member of `EventKind`, which Python does not keep at run time."""
    (definition,) = ast.parse(inspect.getsource(EventKind)).body
    meanings: dict[str, str] = {}
    for statements in pairwise(ast.iter_child_nodes(definition)):
        match statements:
            case ast.Assign(targets=[ast.Name(id=name)]), ast.Expr(value=ast.Constant(value=str(text))):
                meanings[name] = text
    return meanings


def event_page() -> str:
    meanings = read_meanings()
    kind_rows = [(f"`{kind}`", escape(meanings.get(kind.name, ""))) for kind in EventKind]
    field_rows = [
        (f"`{name}`", escape(field.description or "")) for name, field in EventView.model_fields.items()
    ]
    paragraphs = [
        INTRODUCTION,
        "## Kinds of events",
        KINDS,
        table(("kind", "meaning"), kind_rows),
        "## Fields of an event",
        table(("field", "content"), field_rows),
        HOST_FIELD,
        "## Storage and limits",
        STORAGE,
        "## The event stream",
        STREAM,
    ]
    return page("Events", "vswitchctl/model/views/events.py or scripts/manual/event_page.py", paragraphs)
