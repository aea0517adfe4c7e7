"""Select the warnings of a plan that the user has not seen yet."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from vswitchctl.model.views.plan import PlanView

_VALIDATION_WARNING: Final = re.compile(r"(?:[^: ]+: )?topology: warning: (?P<text>.*)", re.DOTALL)
"""Matches a host's warning about a topology, such as 'hv1: topology: warning: TEXT'.

The warning has no file name or line number, because the host does not have the topology file.
"""


def new_warnings(view: PlanView, document: object = None) -> list[str]:
    """Return a plan's warnings, except duplicates and warnings that the user has already seen.

    The warnings about the topology file (`document`) were already printed when the file was validated.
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
    # If the CLI did not parse a topology file itself, use the validation warnings from the daemon.
    if topology is None:
        return view.findings
    from vswitchctl.topology.validate import validate_submitted

    return [str(finding) for finding in validate_submitted(topology)]


def _was_printed(text: str, printed: Sequence[str]) -> bool:
    """Return whether a warning has already been printed.

    A warning has the form 'YAML_PATH: MESSAGE'. Only the messages are compared, because expanding the file's
    shorthand syntax can change the path.
    """
    message = text.partition(": ")[2] or text
    return any(warning.endswith(message) for warning in printed)
