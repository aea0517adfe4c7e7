"""Select the warnings of a plan that the user has not seen yet."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from vswitchctl.model.views import PlanView

_VALIDATION_WARNING: Final = re.compile(r"(?:[^: ]+: )?topology: warning: (?P<text>.*)", re.DOTALL)
"""Each host validates the topology again, without knowing the file. Its name may precede the warning."""


def new_warnings(view: PlanView, document: object = None) -> list[str]:
    """Return the warnings of a plan, with each warning of the validation at most once.

    `document` is what `plan_file` returned. That function has already printed the warnings of the file with
    their lines, so they are left out.
    """
    matches = [_VALIDATION_WARNING.fullmatch(warning) for warning in view.warnings]
    printed = _printed_warnings(view, document) if any(matches) else ()
    warnings = (
        match["text"] if match else warning
        for warning, match in zip(view.warnings, matches, strict=True)
        if not (match and _is_among(match["text"], printed))
    )
    return list(dict.fromkeys(warnings))


def _printed_warnings(view: PlanView, document: object) -> Sequence[str]:
    topology = getattr(document, "topology", None)
    if topology is None:  # The daemon has read the file, or there is no file.
        return view.findings
    from vswitchctl.topology.validate import validate_submitted

    return [str(finding) for finding in validate_submitted(topology)]


def _is_among(text: str, printed: Sequence[str]) -> bool:
    """Compare the warnings without their paths, because a short file has other paths than its topology."""
    message = text.partition(": ")[2] or text
    return any(warning.endswith(message) for warning in printed)
