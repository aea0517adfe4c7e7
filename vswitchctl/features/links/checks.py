"""Warn about a path with more patch links in a row than Open vSwitch follows, and check emulated links."""

from collections.abc import Iterator

from vswitchctl.features.links.checks_emulation import check_emulated_links
from vswitchctl.model.concerns import concerning
from vswitchctl.model.datapath_limits import DEPTH
from vswitchctl.topology.checks.feature_hooks import CheckHooks
from vswitchctl.topology.checks.subject import Issue, Subject
from vswitchctl.topology.graph.deep_paths import find_deep_path


def check_path_depths(subject: Subject) -> Iterator[Issue]:
    if subject.lacks("links") or subject.lacks("nodes") or subject.lacks("networks"):
        return
    path = find_deep_path(subject.topology)
    if path:
        yield Issue(
            ("networks", path.network),
            path.text,
            DEPTH.remedy,
            "warning",
            concerning("deep-flood" if path.is_flooded else "deep-path", path.network, extent=path.run.links),
        )


HOOKS = CheckHooks(layout=(check_path_depths, check_emulated_links))
