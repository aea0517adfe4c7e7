"""The events in the API's event stream, and the filters with which subscribers select events."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import datetime
from enum import StrEnum
from functools import cached_property

from pydantic import Field

from vswitchctl.model.views.common import OnHost, View


class EventKind(StrEnum):
    """The kind of an event, in the form SUBJECT.ACTION, such as `port.down`.

    A filter can name one kind, or a subject such as `port` to match all kinds with that subject.
    """

    PORT_PLUGGED = "port.plugged"
    PORT_GONE = "port.gone"
    PORT_UP = "port.up"
    PORT_DOWN = "port.down"
    LINK_MADE = "link.made"
    LINK_GONE = "link.gone"
    BRIDGE_MADE = "bridge.made"
    BRIDGE_GONE = "bridge.gone"
    DRIFT_FOUND = "drift.found"
    DRIFT_HEALED = "drift.healed"
    ACL_LOG = "acl.log"
    OPERATION_BEGUN = "operation.begun"
    OPERATION_STEP = "operation.step"
    OPERATION_ENDED = "operation.ended"
    OPERATION_FAILED = "operation.failed"
    DOMAIN_APPEARED = "domain.appeared"
    DOMAIN_CHANGED = "domain.changed"
    DOMAIN_GONE = "domain.gone"
    DOMAIN_RECOVERED = "domain.recovered"
    DOMAIN_UNPLUGGED = "domain.unplugged"
    MEMBER_JOINED = "member.joined"
    MEMBER_REFUSED = "member.refused"
    SESSION_CONNECTED = "session.connected"
    SESSION_LOST = "session.lost"
    GATEWAY_TAKEN = "gateway.taken"
    GATEWAY_LEFT = "gateway.left"
    PROCESS_RESTARTED = "process.restarted"
    PROCESS_FAILED = "process.failed"
    MAC_DUPLICATE = "mac.duplicate"
    LOOP_FOUND = "loop.found"
    LOOP_ENDED = "loop.ended"
    BPDU_SEEN = "bpdu.seen"
    NAT_EXHAUSTED = "nat.exhausted"
    TARGET_FAILED = "target.failed"
    TARGET_RECOVERED = "target.recovered"
    MIGRATION_PREPARE = "migration.prepare"
    MIGRATION_SWITCH = "migration.switch"
    MIGRATION_ACTIVATE = "migration.activate"
    MIGRATION_FINISH = "migration.finish"
    MIGRATION_FAILED = "migration.failed"
    CONFIRMATION_AWAITED = "confirmation.awaited"
    CONFIRMATION_GIVEN = "confirmation.given"
    CONFIRMATION_EXPIRED = "confirmation.expired"
    TOPOLOGY_APPLIED = "topology.applied"
    TOPOLOGY_DESTROYED = "topology.destroyed"
    EVENTS_LOST = "events.lost"

    @property
    def subject(self) -> str:
        return self.partition(".")[0]


SUBJECTS = frozenset(kind.subject for kind in EventKind)

FieldValue = str | int | float | bool


@dataclass(frozen=True, slots=True)
class NewEvent:
    """An event that has not been given a sequence number and a timestamp yet.

    `entity` names the affected object, such as 'nodes/web1'. `topology` and `entity` are empty if they do not
    apply to the event.
    """

    kind: EventKind
    message: str
    topology: str = ""
    entity: str = ""
    fields: dict[str, FieldValue] = field(default_factory=dict)


class EventView(View):
    """An event that the daemon recorded."""

    number: int = Field(
        description=(
            "The sequence number of the event. The numbers start again at 1 each time the daemon starts."
        )
    )
    time: datetime
    kind: EventKind
    topology: str = Field(
        "", description="The topology that the event is about. Empty if the event is not about a topology."
    )
    entity: str = Field(
        "",
        description=(
            "The topology object that the event is about, such as 'nodes/web1'. Empty if the event is "
            "not about a topology object."
        ),
    )
    message: str = Field(description="A sentence that describes the event.")
    fields: dict[str, FieldValue] = Field(
        default_factory=dict,
        description=(
            "The details of the event in machine-readable form. The keys depend on the kind of the event."
        ),
    )

    @cached_property
    def line(self) -> str:
        """Return the event as JSON. The JSON is cached, so it is generated once for all subscribers."""
        return self.model_dump_json()


class HostEventView(EventView, OnHost):
    """An event, with the host that recorded it."""


@dataclass(frozen=True, slots=True)
class EventFilter:
    """A filter that selects the events that a subscriber receives.

    An event must match every field that is not empty.
    - `kinds` lists event kinds such as 'drift.found', or whole categories such as 'drift'.
    - `entity` names an object such as 'nodes/web1', with an optional 'TOPOLOGY/' prefix.
    """

    kinds: frozenset[str] = frozenset()
    topology: str = ""
    entity: str = ""

    def fits(self, event: EventView) -> bool:
        if event.kind is EventKind.EVENTS_LOST:
            return True
        return (
            (not self.kinds or event.kind in self.kinds or event.kind.subject in self.kinds)
            and self.topology in ("", event.topology)
            and self.entity in ("", event.entity, f"{event.topology}/{event.entity}")
        )

    def concerns(self, subject: str) -> bool:
        """Check whether the filter can match events of a category, such as 'port' for 'port.down'."""
        return not self.kinds or any(kind.partition(".")[0] == subject for kind in self.kinds)
