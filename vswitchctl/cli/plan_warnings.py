"""Select the warnings of a plan that the user has not seen yet."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from vswitchctl.model.views.plan import PlanView

_VALIDATION_WARNING: Final = re.compile(r"(?:[^: ]+: )?topology: warning: (?P<text>.*)", re.DOTALL)
"""A regular expression for a validation warning from a host: 'hv1: topology: warning: TEXT'.

Hosts do not have the topology file, so they write "topology" in place of a file name and line number.
"""

_HOST_WARNING: Final = re.compile(r"(?P<host>[^:/ ]+): (?P<text>.*)", re.DOTALL)


def new_warnings(view: PlanView, document: object = None) -> list[str]:
    """Return a plan's warnings, without duplicates.

    Warnings that were already printed while loading the topology file (`document`) are left out too.
    """
    matches = [_VALIDATION_WARNING.fullmatch(warning) for warning in view.warnings]
    printed = _printed_warnings(view, document) if any(matches) else ()
    warnings = []
    for warning, match in zip(view.warnings, matches, strict=True):
        if match is None:
            warnings.append(warning)
        elif not _was_printed(match["text"], printed):
            warnings.append(match["text"])
    return _merge_hosts(dict.fromkeys(warnings))


def _merge_hosts(warnings: Iterable[str]) -> list[str]:
    """Merge the warnings that differ only in their host, as in 'hv1, hv2: TEXT'."""
    hosts_by_text: dict[str, list[str]] = {}
    for warning in warnings:
        match = _HOST_WARNING.fullmatch(warning)
        if match:
            hosts_by_text.setdefault(match["text"], []).append(match["host"])
        else:
            hosts_by_text.setdefault(warning, [])
    return [f"{', '.join(sorted(hosts))}: {text}" if hosts else text for text, hosts in hosts_by_text.items()]


def _printed_warnings(view: PlanView, document: object) -> Sequence[str]:
    topology = getattr(document, "topology", None)
    # If the daemon parsed the topology file, return the warnings that the daemon reported.
    if topology is None:
        return view.findings
    from vswitchctl.topology.validate import validate_submitted

    return [str(finding) for finding in validate_submitted(topology)]


def _was_printed(text: str, printed: Sequence[str]) -> bool:
    """Return whether a warning has already been printed.

    A warning has the form 'LOCATION: MESSAGE'. The comparison ignores the location, which can change when the
    shorthand syntax in a topology file is expanded.
    """
    message = text.partition(": ")[2] or text
    return any(warning.endswith(message) for warning in printed)
