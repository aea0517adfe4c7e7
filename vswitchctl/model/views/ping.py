"""The requests and replies of pings between endpoints."""

from typing import Final, Literal, Self

from pydantic import Field, model_validator

from vswitchctl.model.views.common import RequestBody, View

MAX_PINGS: Final = 16384
"""The limit for the pairs of a request, multiplied by its count."""

BATCH: Final = 128
"""This many pairs send their counted pings at the same time."""

MAX_COUNT: Final = 100
MAX_TIMEOUT: Final = 60.0
INTERVAL: Final = 0.2
"""The seconds between two pings of a pair."""

MAX_GAP: Final = 0.025
"""A ping that has no reply yet holds back the next pair for at most this many seconds."""


class PingPair(RequestBody):
    """Two endpoints of one topology, each named as in 'web1', 'shop/web1:eth0' or 'NETWORK/DOMAIN'."""

    source: str = Field(max_length=512, description="The endpoint that sends the pings.")
    to: str = Field(max_length=512, description="The endpoint whose first IP address is pinged.")


class PingRequest(RequestBody):
    """A request to send pings. The endpoints of all pairs must belong to one topology."""

    pairs: tuple[PingPair, ...] = Field(min_length=1, max_length=MAX_PINGS, fail_fast=True)
    count: int = Field(
        1, ge=1, le=MAX_COUNT, description="The number of pings that each pair sends after its first reply."
    )
    version: Literal[4, 6] | None = Field(
        None, description="The IP version. Default: 4 if both endpoints have an IPv4 address, and else 6."
    )
    timeout: float | None = Field(
        None,
        gt=0,
        le=MAX_TIMEOUT,
        description="The seconds to wait for a reply. Default: 6, and more if links emulate a delay.",
    )
    quick: bool = Field(
        False,
        description=(
            "Wait only briefly for the first replies. Repeat the unreachable pairs of all quick requests in "
            "one ordinary request, so that they share one timeout."
        ),
    )

    @model_validator(mode="after")
    def _limit_pings(self) -> Self:
        if len(self.pairs) * self.count > MAX_PINGS:
            raise ValueError(f"a request can have at most {MAX_PINGS} counted pings; send several requests")
        return self

    @property
    def max_duration(self) -> float:
        """Return a limit for the seconds that the first replies, the pings and their replies take."""
        batches = len(self.pairs) // BATCH + 1
        return 2 * MAX_TIMEOUT + batches * (3 * BATCH * MAX_GAP + self.count * INTERVAL)


class PingResult(View):
    """The pings from one interface to another."""

    source: str
    to: str
    address: str = Field("", description="The IP address that was pinged.")
    status: Literal["ok", "loss", "unreachable", "unknown"] = Field(
        description=(
            "`ok`: all counted pings got a reply. `loss`: some did not. `unreachable`: not even a first "
            "reply arrived. `unknown`: no ping was sent."
        )
    )
    reason: str = Field("", description="The explanation of the status `unreachable` or `unknown`.")
    first_reply_ms: float | None = Field(
        None,
        description=(
            "The time until the first reply, which includes ARP and the work of a controller. Until then, "
            "pings are repeated and not counted."
        ),
    )
    round_trips_ms: tuple[float | None, ...] = Field(
        (), description="The round-trip time of each counted ping, or null if it was lost."
    )


class PingView(View):
    """The result of each pair of a request, in the same order."""

    topology: str
    results: tuple[PingResult, ...]
