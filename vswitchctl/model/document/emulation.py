"""The model of the key `emulate`, with which a link imitates a real one."""

from __future__ import annotations

from vswitchctl.model.document.declaration import key
from vswitchctl.model.document.value_types import Entity


class Emulation(Entity):
    """The rate, delay and loss that a link has in each direction."""

    rate: str | None = key(None, description="The rate of the link, such as 10mbit. Default: no limit.")
    delay: str | None = key(None, description="The delay of each packet, such as 5ms. Default: none.")
    jitter: str | None = key(None, description="The variation of the delay, such as 1ms. Default: none.")
    loss: str | None = key(None, description="The share of lost packets, such as 1%. Default: none.")
    queue: int | None = key(None, ge=1, description="The number of packets that can wait. Default: 1000.")
