"""Select the warnings of a plan that the user has not seen yet."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from vswitchctl.model.views.plan import PlanView

_VALIDATION_WARNING: Final = re.compile(r"(?:[^: ]+: )?topology: warning: (?P<text>.*)", re.DOTALL)
"""Matches a warning that a host reports when it validates a topology.

The warning may begin with the host's name. It contains no file name or line number, because the host does not
have the topology file.
"""


def new_warnings(view: PlanView, document: object = None) -> list[str]:
    """Return the warnings of a plan that have not been printed yet, without duplicates.

    `document` is the parsed topology file. Its validation warnings are omitted, because `plan_file` has
    already printed them with their line numbers.
    """
    matches = [_VALIDATION_WARNING.fullmatch(warning) for warning in view.warnings]
    printed = _printed_warnings(view, document) if any(matches) else ()
    warnings = (
        match["text"] if match else warning
        for warning, match in zip(view.warnings, matches, strict=True)
        if not (match and _was_printed(match["text"], printed))
    )
    return list(dict.fromkeys(warnings))


def _printed_warnings(view: PlanView, document: object) -> Sequence[str]:
    topology = getattr(document, "topology", None)
    # The CLI has no parsed topology if the daemon parsed the file, or if the command used no file.
    if topology is None:
        return view.findings
    from vswitchctl.topology.validate import validate_submitted

    return [str(finding) for finding in validate_submitted(topology)]


def _was_printed(text: str, printed: Sequence[str]) -> bool:
    """Return whether a warning has already been printed.

    Each warning begins with the path of a YAML key. The comparison ignores that path, because the path can
    change when the file's shorthand syntax is expanded.
    """
    message = text.partition(": ")[2] or text
    return any(warning.endswith(message) for warning in printed)
