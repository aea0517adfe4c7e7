"""The option `verify --probe --vms`, which sends a probe for the allowed traffic from and to VMs."""

from collections.abc import Callable, Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import product
from random import Random
from typing import Final

from vswitchctl.api_client.client import Client
from vswitchctl.errors import UserError
from vswitchctl.model.ip_protocols import ICMP, ICMPV6, TCP
from vswitchctl.model.views.probe import ProbeResult
from vswitchctl.model.views.trace import TraceRequest, TraceView
from vswitchctl.model.views.verify import CellView, DifferenceView, ProbeView, VerifyView
from vswitchctl.topology.similar_names import list_some

MAX_PROBES: Final = 256
Case = tuple[str, str, CellView, int]
"""A source, a destination, their cell, and the index of a kind of traffic."""


def list_cases(
    view: VerifyView, sources: set[str], targets: set[str], vms: Collection[str]
) -> Iterator[Case]:
    for cell, (index, kind) in product(view.cells, enumerate(view.traffic)):
        if cell.reaches[index] and not kind.way and kind.protocol in (ICMP, ICMPV6, TCP):
            senders = sorted(sources.intersection(view.groups[cell.source].members))
            for source, to in product(senders, sorted(targets.intersection(view.groups[cell.to].members))):
                if source.partition(":")[0] != to.partition(":")[0] and (source in vms or to in vms):
                    yield source, to, cell, index


def add_vm_probes(
    connect: Callable[[], Client], view: VerifyView, cases: list[Case], vms: set[str], done: ProbeView
) -> VerifyView:
    """Probe the cases, and name the selected `vms` without one. A refusal proves both ways, so it counts."""

    def send(case: Case) -> ProbeResult | None:
        kind = view.traffic[case[3]]
        ends = {"source": f"{view.topology}/{case[0]}", "to": f"{view.topology}/{case[1]}"}
        packet = {"protocol": "tcp", "port": kind.port} if kind.protocol == TCP else {}
        request = TraceRequest.model_validate({**ends, **packet, "version": kind.version})
        try:
            with connect() as client:
                return client.one("POST", "/probes", TraceView, request).probe
        except UserError as error:
            return ProbeResult(outcome="not-sent", sentence=error.message)

    chosen = Random(0).sample(cases, min(len(cases), MAX_PROBES))  # noqa: S311 - Each run takes the same.
    notes = []
    if len(cases) > MAX_PROBES:
        notes.append(f"Only {MAX_PROBES} of {len(cases)} packets of VMs were probed.")
    unprobed = sorted(vms - {end for case in cases for end in case[:2]})
    if unprobed:
        notes.append(
            f"No probe was sent from or to {list_some(unprobed)}, because probes cover only the allowed ICMP "
            "and TCP between addresses that the topology knows. For other packets, use 'trace --send'."
        )
    differences, answered = [], 0
    with ThreadPoolExecutor(8) as threads:
        for (source, to, cell, index), result in zip(chosen, threads.map(send, chosen), strict=True):
            assert result is not None  # noqa: S101 - This route always sets the field.
            kind = view.traffic[index]
            if result.outcome in ("answered", "refused", "rejected"):
                answered += 1
            elif result.outcome in ("not-sent", "unknown"):
                notes.append(f"From {source} to {to} over IPv{kind.version}, {result.sentence}.")
            else:
                traffic = f"{kind.name} (IPv{kind.version})"
                expected = {"expected": True, "reason": cell.reasons[index], "line": cell.sources[index]}
                found = {"source": source, "to": to, "traffic": traffic, "found": result.sentence}
                fields = {**expected, **found, "shown_by": "packets"}
                differences.append(DifferenceView.model_validate(fields))
    counts = {"asked": done.asked + answered + len(differences), "answered": done.answered + answered}
    probe = done.model_copy(update={**counts, "unasked": (*done.unasked, *dict.fromkeys(notes))})
    return view.model_copy(update={"probe": probe, "differences": (*view.differences, *differences)})
