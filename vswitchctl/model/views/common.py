"""The base classes of all API views, the sync status and the error reply."""

from __future__ import annotations

from enum import StrEnum
from typing import Any, ClassVar, Self

from pydantic import BaseModel, ConfigDict, Field


class View(BaseModel):
    """A response of the API.

    `owner` is a template that is filled with the view's fields, and names the entity that the view describes.
    The tenant that owns this entity can see the view. If `owner` is empty, no tenant can see the view.

    `own_names` lists the fields that contain entity names. Each such field is named after the section of its
    entities. In these fields, a tenant sees only its own entities.

    pydantic builds the validator of a view on first use, because most processes use only a few views.
    """

    model_config = ConfigDict(frozen=True, defer_build=True)

    owner: ClassVar[str] = ""
    own_names: ClassVar[tuple[str, ...]] = ()


class RequestBody(View):
    """What a caller sends. Its validator is built at once, with the route that takes it.

    FastAPI silences a warning of pydantic meanwhile, but not later.
    """

    model_config = ConfigDict(defer_build=False)


class OnHost(View):
    """Something of one host. Lists of such views are of all hosts (`api/fan_out.py`)."""

    host: str = Field("", description="The host that the object is on.")


class Counted(OnHost):
    """An object with counters on several hosts, which are added up. host: '' of their sum.

    identity: fields that identify it on each.
    """

    identity: ClassVar[tuple[str, ...]]

    packets: int = 0
    bytes: int = 0

    def plus(self, other: Self) -> Self:
        """The sum with another host's counters."""
        counts = {"packets": self.packets + other.packets, "bytes": self.bytes + other.bytes}
        return self.model_copy(update={"host": "", **counts})


class Status(StrEnum):
    """Whether the configuration of a host matches the topology.

    `in-sync` means that the object is configured as declared. `applying` means that changes are in progress.
    `pending` means that the object waits for something outside vswitchctl, such as the start of a VM.
    `bypasses` means that the frames of the interface do not pass through the switch. `failed` means that an
    error occurred, which the field `reason` describes. `stale` means that the status is unknown, because the
    daemon currently cannot read the state of a system such as Open vSwitch or libvirt.
    """

    IN_SYNC = "in-sync"
    APPLYING = "applying"
    PENDING = "pending"
    BYPASSES = "bypasses"
    FAILED = "failed"
    STALE = "stale"


class Problem(View):
    """An error reply in the format of RFC 9457 (problem details)."""

    type: str = "about:blank"
    title: str
    status: int
    detail: str = ""
    remedy: str = ""
    findings: tuple[dict[str, Any], ...] = ()
