"""The current code keeps every promise in `promises.txt`.

You may add commands, options, routes, optional parameters, fields and keys. You may not remove or rename
them, or make them required. If a test here fails, restore the interface and leave the list as it is.
"""

from __future__ import annotations

import pytest

from tests.support.promises.comparison import broken_promises
from tests.support.promises.interfaces import current_promises
from tests.support.promises.promise_list import COMPAT, FORMATS, NEXT_RELEASE, read_promises, read_releases
from vswitchctl.client import Client


def test_the_code_keeps_every_released_promise() -> None:
    if broken := broken_promises(read_promises(), current_promises()):
        pytest.fail("\n".join(["The code breaks these promises:", *broken]), pytrace=False)


def test_the_list_has_promises_of_every_kind() -> None:
    kinds = {promise.kind for promise in read_promises()}
    assert kinds == {"body", "command", "file", "metric", "python", "route", "setting"}


def test_no_promise_concerns_a_constructor_that_python_supplies() -> None:
    enumeration, protocol = "vswitchctl.pipeline.punt:Opcode", "vswitchctl.pipeline.app:App"
    claims = {one.claim for one in current_promises() if one.subject in (enumeration, protocol)}
    assert claims == {"exists"}


def test_the_lists_and_the_folders_name_the_same_releases() -> None:
    folders = {path.name for path in COMPAT.iterdir() if path.is_dir() and path.name[0] != "_"}
    assert folders == {*read_releases(), FORMATS.name}
    assert set(read_promises().values()) <= {*folders, NEXT_RELEASE}


def test_a_method_of_the_client_cannot_be_removed(monkeypatch: pytest.MonkeyPatch) -> None:
    promised = {one: first for one, first in read_promises().items() if "vswitchctl.client" in one.subject}
    monkeypatch.delattr(Client, "flows")
    assert "vswitchctl.client:Client.flows" in broken_promises(promised, ())[0]
