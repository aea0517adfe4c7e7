"""Report missing safeguards that would let a VM or a namespace bypass the OpenFlow rules."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial

from vswitchctl.model.views.doctor import FindingView
from vswitchctl.model.views.verify import ProtectionView

_finding = partial(FindingView, area="paths", check="host protection")


def findings(protections: Sequence[ProtectionView]) -> Iterator[FindingView]:
    """Yield an error for each device or service that exposes the host to VMs or namespaces.

    A device or service that could not be checked causes at most a warning.
    """
    for view in protections:
        if view.remedy:
            yield _finding(
                level="warning" if view.status == "assumed" else "error",
                found=view.reason,
                remedy=view.remedy,
                topology=view.topology,
                entity=view.entity,
            )
    checked = [view for view in protections if view.status != "assumed"]
    if checked and all(view.status == "protected" for view in checked):
        yield _finding(
            level="ok",
            found=(
                "endpoints cannot bypass the OpenFlow tables through the "
                f"host's IP stack (number of checked devices and services: {len(checked)})"
            ),
        )
