"""The data type for the queueing disciplines with which a veth device emulates a real link."""

from typing import Final, NamedTuple

from vswitchctl.model.state.queue import rate_text

ALL_LOST: Final = 10**9
"""The value of `Shaping.loss` for a link that loses every packet."""

NO_NETEM: Final = "this host's kernel has no netem (CONFIG_NET_SCH_NETEM), which delay, jitter and loss need"


class CheckingGateway(NamedTuple):
    """A gateway in whose name the targets of port forwards are checked.

    `address` is its IPv4 address, which other tenants may use too. `mac` is its own MAC address, and
    `probe_mac` is the first source MAC address of the checks.
    """

    address: str
    mac: str
    probe_mac: str


class Shaping(NamedTuple):
    """The rate, delay and loss of the frames that a device sends.

    - `rate` is in bit/s, or None for no limit.
    - `delay` and `jitter` are in microseconds, and `loss` is in parts per billion.
    - `queue` is the number of frames that can wait.
    - `spares_probes` is true if the frames with which vswitchctl detects failures are sent at once.
    - `checking_gateways` has the gateways from which the targets of port forwards are checked.
    """

    rate: int | None
    delay: int
    jitter: int
    loss: int
    queue: int
    spares_probes: bool = False
    checking_gateways: tuple[CheckingGateway, ...] = ()

    @property
    def needs_netem(self) -> bool:
        return bool(self.delay or self.loss)

    def __str__(self) -> str:
        if self == DAMAGED:
            return "altered"
        parts = [f"rate {rate_text(self.rate)}"] if self.rate else []
        if self.delay:
            parts.append(f"delay {self.delay / 1000:g}ms")
        if self.jitter:
            parts.append(f"jitter {self.jitter / 1000:g}ms")
        if self.loss:
            parts.append(f"loss {100 * self.loss / ALL_LOST:g}%")
        parts.append(f"queue {self.queue}")
        if self.checking_gateways:
            addresses = " and ".join(gateway.address for gateway in self.checking_gateways)
            parts.append(f"except health checks from {addresses}")
        return f"({', '.join(parts)})"


DAMAGED: Final = Shaping(None, 0, 0, 0, queue=0)
"""The observed value if a part of the queueing disciplines is missing or foreign. No link asks for it."""

CUT: Final = Shaping(8000, 0, 0, 0, queue=0)
"""The shaping of a link that fails silently. A queue without room drops every frame, and needs no netem."""
