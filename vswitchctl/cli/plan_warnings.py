"""Select the warnings of a plan that the user has not seen yet."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from vswitchctl.model.views.plan import PlanView


def new_warnings(view: PlanView, document: object = None) -> list[str]:
    """Return a plan's warnings, except those that were printed while the file (`document`) was loaded."""
    texts = []
    # Take the texts from `view.warnings`, because `apply` gets the details as plain JSON without methods.
    for warning, text in zip(view.warning_details, view.warnings, strict=True):
        if document is None or not warning.in_document:
            texts.append(text.removeprefix("topology: warning: "))
    return texts
