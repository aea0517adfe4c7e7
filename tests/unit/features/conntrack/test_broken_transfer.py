"""A reply that breaks off is a fault of the other host, after which the copy is tried again."""

from types import SimpleNamespace

import httpx
import pytest

from vswitchctl.errors import Unreachable
from vswitchctl.features.conntrack.transfer import request_connections
from vswitchctl.model.state.holders import Holder
from vswitchctl.model.state.owner import Owner


@pytest.mark.parametrize("error", [httpx.RemoteProtocolError, httpx.ReadTimeout])
def test_a_reply_that_breaks_off_names_its_host(error):
    def body():
        yield b"{"
        raise error("the body is incomplete")

    peers = SimpleNamespace(open=lambda *_: httpx.Response(200, content=body()))
    with pytest.raises(Unreachable, match="host 'hv2'"):
        request_connections(peers, "hv2", Holder(Owner("site", "routers/edge")), "")
