"""The result of comparing two versions of a topology without a site."""

from typing import Final

from pydantic import Field, computed_field

from vswitchctl.model.views.plan import DeclaredPlan, ImpactView
from vswitchctl.model.views.verify import AssertionView
from vswitchctl.model.views.warnings import WithWarnings

KNOWN_TO_A_SITE: Final = (
    "the VMs that have joined, and the nodes that were added with a command",
    "automatic addresses that earlier versions have left in place",
    "the connections that the change cuts, the harms that need --accept, and further warnings",
    "conflicts with other topologies, the hosts' devices and libvirt's networks",
)


class ComparisonView(WithWarnings):
    """What a change does to a site that runs exactly the old version."""

    topology: str
    declared: DeclaredPlan
    impact: ImpactView = Field(description="The traffic with its reasons, but without ports and flows.")
    assertions: tuple[AssertionView, ...] = Field(description="The assertions of the new version.")
    not_checked: tuple[str, ...] = Field(KNOWN_TO_A_SITE, description="What only a plan on the site knows.")

    @computed_field(description="True if all assertions hold.")  # type: ignore[prop-decorator]
    @property
    def holds(self) -> bool:
        return all(assertion.status == "holds" for assertion in self.assertions)

    @computed_field(description="True if traffic is gained, or was not compared.")  # type: ignore[prop-decorator]
    @property
    def may_gain(self) -> bool:
        traffic = self.declared.traffic
        if traffic is None or self.declared.not_compared:
            return True
        return any(change.gained for change in traffic)
