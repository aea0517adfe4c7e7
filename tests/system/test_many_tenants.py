"""One assertion isolates more tenants than there may be assertions for their pairs."""

import json

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import destroy_all
from tests.support.samples.hosting import ISOLATED, hosting


@pytest.fixture
def uplink(stack):
    run("ip", "link", "add", "wan0", "up", "type", "veth", "peer", "name", "wan0-peer")
    run("ip", "link", "set", "wan0-peer", "up")
    run("ethtool", "-K", "wan0-peer", "tx", "off")
    yield
    destroy_all(stack)
    run("ip", "link", "delete", "wan0")


def test_200_tenants_apply_with_one_assertion_that_refuses_a_shared_router(stack, uplink, tmp_path):
    site = hosting(200) | {"expect": ISOLATED}
    file = tmp_path / "hosting.json"
    file.write_text(json.dumps(site, indent=1))
    stack.apply(file)
    site["routers"]["t7"] |= {"networks": ["t7", "t150"], "connects": "t150"}
    del site["routers"]["t150"]
    file.write_text(json.dumps(site, indent=1))
    refused = stack.call("apply", str(file), "--yes")
    assert refused.returncode == 1
    assert "tenant 't7' reaches tenant 't150'" in refused.stderr
    assert f"router 't7' forwards it ({file}:" in refused.stderr
