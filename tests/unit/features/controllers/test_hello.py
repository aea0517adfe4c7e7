"""The relay reads and writes the versions of an OpenFlow hello as Open vSwitch does."""

import socket

import pytest

from vswitchctl.features.controllers.hello import encode_hello, read_hello
from vswitchctl.features.controllers.relay import negotiate


def versions_in(text: str) -> set[int]:
    reader, writer = socket.socketpair()
    with reader:
        with writer:
            writer.sendall(bytes.fromhex(text))
        return read_hello(reader)


@pytest.mark.parametrize(
    ("text", "versions"),
    [
        ("01000008 00000000", {1}),
        ("04000008 00000000", {1, 2, 3, 4}),
        ("04000010 00000000 00010008 00000012", {1, 4}),
    ],
)
def test_a_hello_has_a_bitmap_only_if_its_versions_have_gaps(text: str, versions: set[int]) -> None:
    assert encode_hello(versions) == bytes.fromhex(text)
    assert versions_in(text) == versions


def test_unknown_elements_and_versions_are_skipped() -> None:
    assert versions_in("09000020 00000000 00070009 00000000 00000000 00000000 00010008 00000210") == {4}


@pytest.mark.parametrize(
    "text", ["", "0400", "04000010 00000000", "04000004 00000000", b"HTTP/1.1 400".hex()]
)
def test_anything_else_is_an_error(text: str) -> None:
    with pytest.raises(ConnectionError, match="OpenFlow hello"):
        versions_in(text)


def test_the_error_names_the_versions_of_both_sides() -> None:
    bridge, from_bridge = socket.socketpair()
    controller, to_controller = socket.socketpair()
    with bridge, from_bridge, controller, to_controller:
        bridge.sendall(encode_hello(range(1, 7)))
        controller.sendall(encode_hello({1}))
        with pytest.raises(
            ConnectionError, match=r"offers OpenFlow13, but the controller offers OpenFlow10$"
        ):
            negotiate(from_bridge, to_controller, ["OpenFlow13"])
