"""The direct conversion of addresses gives the same results and errors as os-ken's own."""

from collections.abc import Callable

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st
from os_ken.lib import addrconv

from vswitchctl.app_runner import addresses

BYTES = st.binary(min_size=3, max_size=7)
MACS = st.binary(min_size=6, max_size=6).map(lambda data: data.hex(":"))


@st.composite
def damaged_macs(draw: st.DrawFn) -> str:
    text = draw(MACS)
    start = draw(st.integers(0, len(text)))
    end = start + draw(st.integers(0, 2))
    return text[:start] + draw(st.text("0aFg:-./ \n٣", max_size=2)) + text[end:]


VALUES = st.one_of(
    BYTES,
    BYTES.map(bytearray),
    BYTES.map(memoryview),
    BYTES.map(list),
    MACS,
    MACS.map(str.encode),
    damaged_macs(),
    st.text(min_size=4, max_size=6),
    st.integers(),
    st.none(),
)


def outcome(convert: Callable, value: object) -> tuple[type, object]:
    try:
        result = convert(value)
    except Exception as error:  # noqa: BLE001
        return type(error), str(error)
    return type(result), result


@pytest.mark.parametrize(
    ("ours", "theirs"),
    [
        (addresses.mac_to_text, addrconv.mac.bin_to_text),
        (addresses.mac_to_bytes, addrconv.mac.text_to_bin),
        (addresses.ipv4_to_text, addrconv.ipv4.bin_to_text),
    ],
)
@settings(max_examples=300, derandomize=True, deadline=None)
@given(value=VALUES)
@example(value="00:00:00:00:00:0a ")
@example(value=b"\0\1\x0a\xff")
@example(value=b"\0\1\x0a\xff\0\0")
def test_the_outcome_is_that_of_os_ken(ours: Callable, theirs: Callable, value: object) -> None:
    assert outcome(ours, value) == outcome(theirs, value)
