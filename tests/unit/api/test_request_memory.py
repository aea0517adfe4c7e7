"""A request's data is freed without the garbage collector, from which `gc.freeze` may have hidden it."""

import gc
import weakref
from typing import Any

import pytest

from tests.support.api.served_api import DEADLINE, Served, document
from tests.support.waiting import until
from vswitchctl.api.middleware import unknown_names


def test_a_closed_connection_keeps_no_state_of_its_request(
    api: Served, monkeypatch: pytest.MonkeyPatch
) -> None:
    markers = []
    check_body = unknown_names._check_body

    def mark_state(call: Any, request: Any, body: bytes) -> Any:
        request.state.marker = set()  # Unlike the decoded body beside it, a set can have a weak reference.
        markers.append(weakref.ref(request.state.marker))
        gc.freeze()
        return check_body(call, request, body)

    monkeypatch.setattr(unknown_names, "_check_body", mark_state)
    options = {"params": {"wait": DEADLINE}, "headers": {"connection": "close"}}
    try:
        for _ in range(3):
            assert api.http.put("/topologies/pair", json=document(), **options).status_code == 200
        # The first request also imports modules, and an idle thread may still refer to the last one.
        until(lambda: markers[1]() is None, "the state is freed", 10)
    finally:
        gc.unfreeze()
