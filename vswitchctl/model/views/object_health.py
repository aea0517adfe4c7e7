"""API views of the health of hosts, nodes, networks and other objects."""

from pydantic import Field

from vswitchctl.model.health_parts import PARTS
from vswitchctl.model.views.common import View
from vswitchctl.model.views.health import Health, HealthView
from vswitchctl.model.views.status import ProblemView


class ObjectHealth(View):
    """The health of one object. Its numbers are positions in the list `reports`, and count from 0."""

    topology: str = Field(description="The topology of the object. Empty for a host.")
    entity: str = Field(
        description="The object, such as 'hosts/hv1' or 'portgroups/web/default'. Empty for the topology."
    )
    health: Health
    reports: tuple[int, ...] = Field(description="The reports behind `health`, with the deciding one first.")
    risks: tuple[int, ...] = Field(description="The faults of other parts that its traffic may depend on.")


class SiteHealth(View):
    """The health of all objects. An object that no report concerns is omitted."""

    objects: tuple[ObjectHealth, ...]
    reports: tuple[HealthView, ...]
    problems: tuple[ProblemView, ...] = Field(description="The faults among the reports, by root cause.")
    titles: dict[str, str] = Field(
        default_factory=lambda: {str(kind): labels.title for kind, labels in PARTS.items()},
        description="The title of each kind of report.",
    )
