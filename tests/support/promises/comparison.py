"""Finds the released promises that the code does not keep."""

from __future__ import annotations

from collections.abc import Iterable

from tests.support.promises.promise_list import Promise, not_implied
from tests.support.promises.python_names import look_up


def broken_promises(released: dict[Promise, str], current: Iterable[Promise]) -> list[str]:
    """Return one sentence for each released promise that does not follow from the current ones."""
    # A released Python name may have left `__all__` or moved to a base class, as long as it still works.
    holding = {promise for promise in current if promise.kind != "python"}
    for promise in released:
        if promise.kind == "python" and promise not in holding:
            holding |= look_up(promise)
    required = {(one.kind, one.subject): one.claim for one in holding if one.required_inputs is not None}
    sentences = []
    for promise in not_implied(released, by=holding):
        kind, subject, claim = promise
        now = required.get((kind, subject)) if promise.required_inputs is not None else None
        sentences.append(
            f"{kind} {subject}: release {released[promise]} promised '{claim}', "
            + (f"but it now {now.replace(' only', '', 1)}" if now else "which no longer holds")
        )
    return sentences
