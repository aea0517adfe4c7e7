"""The model of the key `emulate`, with which a link imitates a real one."""

import re
from decimal import Decimal
from typing import Annotated, Any, Final, Self

from pydantic import AfterValidator, BeforeValidator, model_validator

from vswitchctl.model.document import patterns
from vswitchctl.model.document.declaration import Quantity, key
from vswitchctl.model.document.invalid_value import InvalidValue
from vswitchctl.model.document.qos import Rate, rate_bits
from vswitchctl.model.document.spellings import whole, with_leading_zero
from vswitchctl.model.document.value_types import Entity

MAX_RATE: Final = "100gbit"
MAX_DELAY: Final = "60s"
MAX_JITTER: Final = "2s"  # netem keeps the jitter in 31 bits of nanoseconds (net/sched/sch_netem.c).
MAX_QUEUE: Final = 100_000
DEFAULT_QUEUE: Final = 1000
DEFAULT_QUEUE_WITHOUT_RATE: Final = 10_000

_MICROSECONDS: Final = {"us": 1, "ms": 10**3, "s": 10**6}
_NUMBER: Final = r"([0-9]{1,12}|[0-9]{0,12}\.[0-9]{1,20})"
_TIME: Final = rf"^\s*{_NUMBER}\s*([uUmM]?[sS])(?:ecs?|econds?)?\s*$"  # tc(8) also takes 'msec' and 'msecs'.
_PERCENTAGE: Final = rf"^\s*{_NUMBER}\s*%\s*$"
_ZERO: Final = {"enum": [0, "0"]}
_TIME_SCHEMA: Final = patterns.either({"type": "string", "pattern": _TIME}, _ZERO)


def _as_text(value: Any, unit: str) -> str:
    """Add the unit to a zero, which is the only number that means the same in every unit."""
    text = with_leading_zero(str(whole(value)))
    return f"0{unit}" if text == "0" else text


def _split_time(value: Any) -> tuple[str, str]:
    match = re.match(_TIME, _as_text(value, "ms"))
    if match is None:
        raise InvalidValue("a time must be a number with the unit us, ms or s", "write a value such as 5ms")
    return match[1], match[2].lower()


def _seconds(time: str | None) -> float:
    """Convert a time such as '5ms' to seconds, rounded to whole microseconds."""
    if time is None:
        return 0.0
    number, unit = _split_time(time)
    return round(Decimal(number) * _MICROSECONDS[unit]) / 10**6


def _time_up_to(limit: str) -> BeforeValidator:
    def parse(value: Any) -> str:
        time = "".join(_split_time(value))
        if _seconds(time) > _seconds(limit):
            raise InvalidValue(f"this time can be at most {limit}", "write a smaller value")
        return time

    return BeforeValidator(parse)


def _parse_loss(value: Any) -> str:
    match = re.match(_PERCENTAGE, _as_text(value, "%"))
    if match is None or Decimal(match[1]) > 100:
        raise InvalidValue("a loss must be a percentage from 0% to 100%", "write a value such as 1% or 0.5%")
    return f"{match[1]}%"


def _check_rate(rate: str) -> str:
    if rate_bits(rate) > rate_bits(MAX_RATE):
        raise InvalidValue(f"a link can emulate at most {MAX_RATE}", "write a smaller rate, or remove it")
    return rate


class Emulation(Entity):
    """The rate, delay and loss that a link has in each direction."""

    rate: Annotated[Rate, AfterValidator(_check_rate)] | None = key(
        None,
        schema=patterns.RATE,
        description="The rate of the link, including Ethernet headers, such as 10mbit. Default: no limit.",
    )
    delay: Annotated[str, _time_up_to(MAX_DELAY)] | None = key(
        None, schema=_TIME_SCHEMA, description="The delay of each packet, such as 5ms. Default: none."
    )
    jitter: Annotated[str, _time_up_to(MAX_JITTER)] | None = key(
        None,
        schema=_TIME_SCHEMA,
        description=(
            "The most by which a packet's delay is randomly shorter or longer, such as 1ms. Packets can "
            "then overtake each other. Default: none."
        ),
    )
    loss: Annotated[str, BeforeValidator(_parse_loss)] | None = key(
        None,
        schema=patterns.either({"type": "string", "pattern": _PERCENTAGE}, _ZERO),
        description="The share of packets that are lost at random, such as 1%. Default: none.",
    )
    queue: Annotated[int, Quantity("a queue length", "packets")] | None = key(
        None,
        ge=1,
        le=MAX_QUEUE,
        description=(
            "The number of packets that can wait for the rate. Without 'rate', it limits the packets that "
            "are being delayed. Default: 1000, or 10000 without 'rate'."
        ),
    )

    @model_validator(mode="after")
    def _check_jitter(self) -> Self:
        if self.jitter_seconds > self.delay_seconds:
            raise InvalidValue(
                "the jitter cannot exceed the delay, because no packet arrives before it is sent",
                f"set 'delay' to at least {self.jitter}",
            )
        return self

    @property
    def bits_per_second(self) -> int | None:
        """Return the rate, or None if it has no limit."""
        return None if self.rate is None else rate_bits(self.rate)

    @property
    def delay_seconds(self) -> float:
        return _seconds(self.delay)

    @property
    def jitter_seconds(self) -> float:
        return _seconds(self.jitter)

    @property
    def loss_share(self) -> float:
        """Return the loss as a number from 0 to 1."""
        return 0.0 if self.loss is None else float(Decimal(self.loss.removesuffix("%")) / 100)

    @property
    def queue_length(self) -> int:
        return self.queue or (DEFAULT_QUEUE_WITHOUT_RATE if self.rate is None else DEFAULT_QUEUE)

    @property
    def terms(self) -> list[str]:
        """List the declared values, such as 'rate 10mbit' and 'delay 5ms'."""
        values = self.model_dump(exclude={"description"}, exclude_none=True)
        return [f"{name} {value}" for name, value in values.items()]

    @property
    def summary(self) -> str:
        return ", ".join(self.terms)
