"""Select the warnings of a plan that the user has not seen yet."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from vswitchctl.model.views.plan import PlanView

_VALIDATION_WARNING: Final = re.compile(r"(?:[^: ]+: )?topology: warning: (?P<text>.*)", re.DOTALL)
"""Matches a validation warning from a host. The warning may begin with the host's name.

Each host validates the topology again, but does not know the file.
"""


def new_warnings(view: PlanView, document: object = None) -> list[str]:
    """Return the warnings of a plan, and include each validation warning at most once.

    `document` is the result of `plan_file`. That function has already printed the file's warnings with their
    line numbers, so the result omits those warnings.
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
    if topology is None:  # Either the daemon parsed the file, or the plan does not come from a file.
        return view.findings
    from vswitchctl.topology.validate import validate_submitted

    return [str(finding) for finding in validate_submitted(topology)]


def _was_printed(text: str, printed: Sequence[str]) -> bool:
    """Return whether a warning has already been printed.

    The comparison ignores the key path at the start of the warning. That path can differ between the file and
    the topology that results from expanding the file's shorthand.
    """
    message = text.partition(": ")[2] or text
    return any(warning.endswith(message) for warning in printed)
