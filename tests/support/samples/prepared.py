"""Prepare a change as the daemon does, but without a database."""

from dataclasses import replace

from vswitchctl.changes.prepare import prepare
from vswitchctl.changes.requests import ChangeRequest
from vswitchctl.errors import InvalidTopology
from vswitchctl.intent.topologies.prepared import Basis, absent
from vswitchctl.model.state.intent import Stored


def basis_of(name: str, stored: Stored | None, **more) -> Basis:
    """Return what the database would give for a topology. `stored` may include joined NICs."""
    if stored is None:
        return Basis(absent(name), **more)
    declared = replace(stored, topology=stored.declared, document=None, joined_nics=())
    return Basis(declared, joined_nics={name: stored.joined_nics}, **more)


def prepared(request: ChangeRequest, stored: Stored | None = None, **more) -> Stored:
    """Return the next generation of a topology, or raise the error that refuses the request."""
    after = prepare(request, basis_of(request.name, stored, **more)).after
    return replace(after, generation=after.generation + 1)


def errors_of(request: ChangeRequest, stored: Stored | None = None) -> list:
    """Return the findings for which a request is refused."""
    try:
        prepared(request, stored)
    except InvalidTopology as error:
        return list(error.findings)
    return []
