"""Finds the promises that the code does not keep, unless the changelog announces that."""

import re
from collections.abc import Iterable

from tests.support.promises.promise_list import EXISTS, Promise
from tests.support.promises.python_names import look_up
from tests.support.promises.schemas import Found


def broken_promises(released: Iterable[Promise], current: Iterable[Promise], notes: list[str]) -> list[str]:
    """Return a sentence for each promise that no longer holds, and that none of the `notes` names."""
    released, holding = set(released), set(current)
    for promise in released:
        if promise.kind == "python":
            holding |= look_up(promise)
    required = {one[:2]: one.required_inputs for one in holding if one.required_inputs is not None}
    broken = sorted(released - holding)
    removed = [promise for promise in broken if promise.claim == EXISTS]
    sentences = []
    for promise in broken:
        if any(_is_part_of(promise, whole) for whole in removed):
            continue
        names, change = _names(promise), "which no longer holds"
        if promise.required_inputs is not None and promise[:2] in required:
            added = sorted(required[promise[:2]] - promise.required_inputs)
            if not added:
                continue
            names = [name.rpartition(":")[2] for name in added]
            change = f"but it now also requires {' '.join(added)}"
        if not any(_announces(note, names) for note in notes):
            sentences.append(f"{promise.kind} {promise.subject}: promised '{promise.claim}', {change}")
    return sentences


def upgrade_notes(changelog: str, previous_version: str) -> list[str]:
    """Return the items under "Before you upgrade" of the releases that follow `previous_version`."""
    newer = changelog.partition(f"\n## {previous_version}\n")[0]
    rest = newer.partition("### Before you upgrade\n")[2]
    section = re.split(r"\n#{2,3} ", rest)[0]  # Deeper headings group the items.
    return [" ".join(item.split()) for item in section.split("\n- ")[1:]]


def released_fields(kind: str, objects: Iterable[Found], released: set[Promise]) -> set[tuple[str, str]]:
    """Return the current model and the name of each field that the previous release has."""
    fields = set()
    for found in objects:
        for field in found.fields:
            if Promise(kind, f"{found.path}.{field}", EXISTS) in released:
                fields.add((found.model, field))
    return fields


def _is_part_of(promise: Promise, whole: Promise) -> bool:
    """Say whether a promise ends with a removed command, route, object or class."""
    is_inside = re.match(rf"{re.escape(whole.subject)}($|[ .(])", promise.subject)
    return promise != whole and is_inside is not None


def _names(promise: Promise) -> list[str]:
    """Return the names by which a user knows what a promise is about."""
    if promise.kind == "command":
        names = [promise.subject.removeprefix("vswitchctl ")]
    elif promise.kind == "route":
        names = [promise.subject.split()[1].removeprefix("/api/v1")]
    else:
        names = [re.split(r"[.:]", promise.subject)[-1]]
    if promise.claim.startswith(("option ", "argument ", "parameter ", "status ")):
        names.append(re.split(r"[ :]", promise.claim)[-1])
    return names


def _announces(note: str, names: list[str]) -> bool:
    """Say whether a note has all the names as code, and a second sentence for the upgrade step."""
    code = " ".join(re.findall(r"`([^`]+)`", note))
    has_names = all(re.search(rf"(?<![\w-]){re.escape(name)}(?![\w-])", code) for name in names)
    return has_names and ". " in note
