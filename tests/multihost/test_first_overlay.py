"""A first file with tunnels works after its printed remedy has been followed."""

from pathlib import Path

from tests.support.installed.sockets import accept, connect, listen
from tests.support.lab.labs import Lab
from tests.support.remedies import PLAIN_TUNNELS, corrected

PAYLOAD = bytes(20_000)


def test_the_corrected_overlay_carries_large_packets(tmp_path: Path) -> None:
    with (
        Lab(corrected("overlay.yaml", tmp_path, PLAIN_TUNNELS)).running() as lab,
        listen(lab.machine("hv2").path("/run/netns/db1"), "10.1.0.9", 80) as listener,
        connect(lab.machine("hv1").path("/run/netns/app"), "10.1.0.9", 80) as client,
        accept(listener) as server,
        server.makefile("rb") as stream,
    ):
        client.sendall(PAYLOAD)
        assert stream.read(len(PAYLOAD)) == PAYLOAD
