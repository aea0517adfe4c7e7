"""Hosts with a daemon, as the intent database has them, and calls between their daemons. No I/O."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple

FOR_TENANT: Final = "Vswitchctl-Tenant"
"""Header: the tenant of a call between hosts. It makes the answer smaller, and never larger."""


@dataclass(frozen=True, slots=True)
class StoredHost:
    """version: of its daemon. address: 'ADDRESS:PORT' where it answers other hosts, '' where it does not.

    applied: topology -> the generation that the host was made to match last.
    database: which one this daemon follows, see `HostView.database`; of other hosts ''.
    """

    name: str
    version: str
    address: str = ""
    applied: Mapping[str, int] = field(default_factory=dict)
    database: str = ""


class Report(NamedTuple):
    """The status of a topology on a host. status: a `model.views.Status`."""

    generation: int
    status: str
    reason: str


@dataclass(frozen=True, slots=True)
class Question:
    """A call of the API to another host's daemon, which answers for its own host alone.

    path: with the API's prefix. seconds: timeout, while no data comes. tenant: the one that it is restricted
    to, '' for none.
    """

    path: str
    query: tuple[tuple[str, str], ...] = ()
    method: str = "GET"
    headers: Mapping[str, str] = field(default_factory=dict)
    content: bytes = b""
    tenant: str = ""
    seconds: float = 30.0
