"""A long reply of ovs-vswitchd is understood in every order of its keys, wherever a read ends."""

import json
from itertools import permutations

import pytest

from vswitchctl.drivers.unixctl import _parse_lines
from vswitchctl.errors import UserError

ORDERS = list(permutations(("id", "result", "error")))


def encode(order: tuple[str, ...], result: str | None, error: str | None = None) -> bytearray:
    values = {"id": 0, "result": result, "error": error}
    return bytearray(json.dumps({key: values[key] for key in order}, separators=(",", ":")).encode())


@pytest.mark.parametrize("order", ORDERS)
@pytest.mark.parametrize("output", ["", "a\nb\n", "a", 'a"}\n","id":0}\n', "a\\n\n", "{}\t\n"])
def test_only_the_whole_reply_gives_the_lines(order: tuple[str, ...], output: str) -> None:
    reply = encode(order, output)
    assert _parse_lines("dump", reply) == output.splitlines()
    assert [end for end in range(len(reply)) if _parse_lines("dump", reply[:end]) is not None] == []


@pytest.mark.parametrize("order", ORDERS)
def test_plain_output_needs_no_json_decoder(order: tuple[str, ...], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(json, "loads")
    assert _parse_lines("dump", encode(order, "a\nb\n")) == ["a", "b"]


@pytest.mark.parametrize("order", ORDERS)
def test_a_refusal_is_raised(order: tuple[str, ...]) -> None:
    with pytest.raises(UserError, match=r"refused the command dump: no such zone$"):
        _parse_lines("dump", encode(order, None, "no such zone\n"))
