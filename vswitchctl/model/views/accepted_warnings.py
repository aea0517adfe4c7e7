"""The warnings that a site has without any change, and an operator's acceptance of them."""

from datetime import datetime
from typing import Annotated, Final, Literal

from pydantic import Field, StringConstraints

from vswitchctl.model.views.common import RequestBody, View

MAX_REASON_LENGTH: Final = 200

Code = Annotated[str, StringConstraints(min_length=1, max_length=100)]
ObjectName = Annotated[str, StringConstraints(min_length=1, max_length=500)]


class WarningSelection(RequestBody):
    """Selects the warnings with one code."""

    code: Code = Field(description="The code of the warning, such as 'clock'.")
    object: ObjectName | None = Field(
        None, description="The object of the warning. Default: every object that has this code now."
    )


class AcceptRequest(WarningSelection):
    """The request to accept a warning as it is now."""

    reason: Annotated[
        str, StringConstraints(strip_whitespace=True, min_length=1, max_length=MAX_REASON_LENGTH)
    ] = Field(description="Why the warning needs no action.")


class StandingWarningView(View):
    """The warning with one code about one object, and the state of its acceptance."""

    code: str
    object: str = Field(description="A host, a topology, or an object such as 'shop/networks/web'.")
    state: Literal["fault", "open", "changed", "accepted", "absent"] = Field(
        description=(
            "A 'fault' cannot be accepted. A 'changed' warning is shown again, because it has got worse or "
            "concerns something else. An 'absent' warning is accepted, but no host reports it now."
        )
    )
    texts: tuple[str, ...] = Field((), description="The present messages, each with its remedy.")
    reason: str = Field("", description="The reason with which the warning was accepted.")
    by: str = Field("", description="The user or token that has accepted the warning.")
    time: datetime | None = Field(None, description="When the warning was accepted.")


class StandingWarningsView(View):
    """The warnings of the site, with the most serious first."""

    warnings: tuple[StandingWarningView, ...] = ()
    unknown: dict[str, str] = Field(
        default_factory=dict, description="The hosts whose warnings are unknown, each with the reason."
    )
