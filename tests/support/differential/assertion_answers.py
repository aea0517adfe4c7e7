"""Judge `never` and `always` by asserting each single connection between two addresses."""

from __future__ import annotations

from itertools import product
from typing import NamedTuple

from tests.support.differential.generator import PORTS, Document, load
from tests.support.differential.packets import Fates, Place, is_ipv6, list_places
from tests.support.differential.tally import Tally
from vswitchctl.diagnostics.verification.assertions.always import check_always
from vswitchctl.diagnostics.verification.assertions.never import check_never
from vswitchctl.diagnostics.verification.assertions.parties import Site
from vswitchctl.diagnostics.verification.assertions.services import asserted_services
from vswitchctl.diagnostics.verification.assertions.work import Work
from vswitchctl.model.document.assertions import Assertion


class Connection(NamedTuple):
    """A connection with the address and the port at which it arrives."""

    source: Place
    receiver: Place
    port: int


class AssertionAnswers:
    """The statuses of `never` and `always` for every connection of a topology."""

    def __init__(self, document: Document, protocol: str) -> None:
        site = Site(load(document), Work())
        places = list_places(document)
        self._never: dict[Connection, str] = {}
        self._always: dict[Connection, str] = {}
        for source, receiver, port in product(places, places, PORTS):
            if source.namespace == receiver.namespace or is_ipv6(source.address) != is_ipv6(receiver.address):
                continue
            keys = {"from": source.address, "to": receiver.address, "protocol": protocol, "ports": [port]}
            assertion = Assertion.model_validate(keys)
            connection = Connection(source, receiver, port)
            site.work.steps = 0
            never = check_never(site, assertion, asserted_services("never", assertion))
            always = check_always(site, assertion, asserted_services("always", assertion))
            self._never[connection] = never.status
            self._always[connection] = always.status

    def has_all_promised(self, fates: Fates) -> bool:
        made = _list_connections(fates)
        return all(one in made for one, status in self._always.items() if status == "holds")

    def judge(self, fates: Fates, tally: Tally) -> None:
        """Require that `always` agrees. `never` assumes the worst, so it may also fail without a packet."""
        made = _list_connections(fates)
        for connection, status in self._never.items():
            if status == "undecided":
                tally.leave_undecided("never")
            else:
                tally.judge("never", status == "broken" or connection not in made, f"holds for {connection}")
        for connection, status in self._always.items():
            if status == "undecided":
                tally.leave_undecided("always")
            else:
                is_right = (status == "holds") == (connection in made)
                tally.judge("always", is_right, f"{status} for {connection}")


def _list_connections(fates: Fates) -> set[Connection]:
    return {Connection(packet.source, fate.receiver, fate.port) for packet, fate in fates.items()}
