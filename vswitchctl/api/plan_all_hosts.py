"""Plan an apply or a destroy on all hosts of a topology: each daemon plans for itself, plans are merged."""

from __future__ import annotations

from collections.abc import Callable
from collections.abc import Set as AbstractSet
from functools import partial

from fastapi import Request
from pydantic import BaseModel

from vswitchctl.api.dependencies import caller_of
from vswitchctl.api.fan_out import Peers, is_of_one, outcome, parsed, peers_of, question_of
from vswitchctl.diagnostics.doctor.hosts import SPLIT_REMEDY, split_text
from vswitchctl.errors import InvalidTopology, NotFound, RetryableError, VswitchctlError
from vswitchctl.model.state.hosts import Question
from vswitchctl.model.views.plan import PlanView

JSON = {"content-type": "application/json"}


def planned(
    request: Request,
    hosts: AbstractSet[str],
    *,
    own: Callable[[], PlanView],
    body: BaseModel | None = None,
) -> PlanView:
    """This host's plan merged with those of the others. A host that does not answer is a warning.

    hosts: of the topology as it is and as it is to be. body: of the request to others. Raises what any host
    refuses.
    """
    peers = peers_of(request)
    if caller_of(request).host:  # The calling host already has the declared changes, which can be many.
        return _followed(own(), peers).model_copy(update={"declared": None})
    if is_of_one(request) or not peers.host or not hosts - {peers.host}:
        return _followed(own(), peers)
    asked = question_of(request)
    # Without defaults: an older release refuses keys that it does not know, and stored objects have all set.
    content = b"" if body is None else body.model_dump_json(exclude_defaults=True).encode()
    question = Question(asked.path, asked.query, "POST", JSON if content else {}, content)
    replies = peers.ask_all(question, hosts - {peers.host})
    here = _followed(own(), peers).located(peers.host)
    others = {
        host: _part(host, outcome(partial(parsed, reply, PlanView)), here) for host, reply in replies.items()
    }
    known = peers.known()
    split = split_text(
        {
            host: (part.database, known[host].address)
            for host, part in {peers.host: here, **others}.items()
            if host in known
        }
    )
    if split:
        here = here.model_copy(update={"warnings": (f"{split}; {SPLIT_REMEDY}", *here.warnings)})
    return here.beside(*others.values())


def _followed(plan: PlanView, peers: Peers) -> PlanView:
    """The plan of this host, with the database that it follows."""
    here = peers.known().get(peers.host)
    return plan if here is None else plan.model_copy(update={"database": here.database})


def _part(host: str, part: list[PlanView] | VswitchctlError, here: PlanView) -> PlanView:
    if not isinstance(part, VswitchctlError):
        return part[0].located(host)
    if isinstance(part, InvalidTopology):
        raise part
    if not isinstance(part, RetryableError | NotFound):
        raise type(part)(f"on host '{host}': {part.message}", part.remedy)
    warning = (
        f"{part.message}; to see the changes for host '{host}', run the plan again when that host is "
        "available"
    )
    return PlanView(topology=here.topology, generation=here.generation, changes=(), warnings=(warning,))
