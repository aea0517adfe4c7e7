"""The base classes of all API views, the sync status and the error reply."""

from enum import StrEnum
from typing import Annotated, Any, ClassVar, Self

from pydantic import BaseModel, ConfigDict, Field, GetJsonSchemaHandler, WrapValidator
from pydantic_core import CoreSchema

OR_LATER_VALUE = WrapValidator(lambda value, validate: value if isinstance(value, str) else validate(value))
"""Makes a `Literal` accept any text, as a later release may add a value. The schema lists the known ones."""


class View(BaseModel):
    """The base class of all API responses. To save time, pydantic builds each model on first use.

    `owner` names an object, such as 'acls/{acl}'. A tenant sees the response only if it owns that object.

    `own_names` lists the fields in which a tenant sees only the names of its own objects. Each field must be
    named after a section of the topology file, such as `acls`.
    """

    model_config = ConfigDict(frozen=True, defer_build=True)

    owner: ClassVar[str] = ""
    own_names: ClassVar[tuple[str, ...]] = ()


class RequestBody(View):
    """The base class of API request bodies.

    The API refuses unknown fields from a client, as the schema says. The models themselves ignore them,
    because they also parse the requests of hosts that run a newer release.

    These models are built at import time, because building them during a request prints a warning.
    """

    model_config = ConfigDict(defer_build=False)

    @classmethod
    def __get_pydantic_json_schema__(
        cls, schema: CoreSchema, handler: GetJsonSchemaHandler
    ) -> dict[str, Any]:
        described = handler(schema)
        handler.resolve_ref_schema(described)["additionalProperties"] = False
        return described


class OnHost(View):
    """The base class of API responses that describe an object on one host.

    To list the objects of the whole cluster, `api/fan_out.py` merges the responses of all hosts.
    """

    host: str = Field("", description="The host that the object is on.")


TenantId = Annotated[
    str,
    Field(
        description=(
            "The ID of the tenant, which tells it from an earlier or a later tenant of the same name. Empty "
            "if the host runs a release before 0.10.0."
        )
    ),
]
"""The type of the field `tenant_id`, which a record needs if it can outlive its tenant."""


class Counted(OnHost):
    """The base class of API responses whose packet and byte counters are summed over all hosts.

    `identity` lists the fields by which the responses are grouped.
    """

    identity: ClassVar[tuple[str, ...]]

    packets: int = 0
    bytes: int = 0

    def plus(self, other: Self) -> Self:
        """Return a copy with the packet and byte counters of `self` and `other` added together."""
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


PROBLEM_MEDIA_TYPE = "application/problem+json"


class Problem(View):
    """An error reply in the format of RFC 9457 (problem details)."""

    type: str = "about:blank"
    title: str
    status: int
    detail: str = ""
    remedy: str = ""
    findings: tuple[dict[str, Any], ...] = ()
