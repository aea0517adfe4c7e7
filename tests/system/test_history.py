"""Roll-back with real packets: of a rule, and of a whole topology that was destroyed."""

from pathlib import Path

import pytest

from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack
from tests.support.scenarios.acl import SILENCE, apply_lan, example, pings
from tests.support.waiting import until
from vswitchctl.api_client.login import login_name

stack = fresh_stack

pytestmark = pytest.mark.ci


def test_what_was_comes_back(stack: Stack, tmp_path: Path) -> None:
    file = tmp_path / "web-acl.yaml"
    apply_lan(stack, file, example())
    assert pings("client", "10.1.0.11")
    before = stack.ofctl("dump-flows", "br-web", "--no-stats")
    (tmp_path / "closed.yaml").write_text("[{direction: in, action: deny}]\n")
    stack.cli("acl", "set", "web-acl", "web", str(tmp_path / "closed.yaml"))
    assert not pings("client", "10.1.0.11", SILENCE)
    stack.cli("rollback", "web-acl", "--yes")
    assert pings("client", "10.1.0.11")
    assert sorted(stack.ofctl("dump-flows", "br-web", "--no-stats").splitlines()) == sorted(
        before.splitlines()
    )
    stack.cli("destroy", "web-acl", "--yes")
    until(lambda: not Path("/run/netns/client").exists(), "the namespace is gone")
    stack.cli("rollback", "web-acl", "--yes")
    until(lambda: pings("client", "10.1.0.11", SILENCE), "the network is there again")
    assert stack.in_sync("web-acl")
    views = stack.json("history", "web-acl")
    assert [view["kind"] for view in views] == ["apply", "policy", "rollback", "destroy", "rollback"]
    assert [view["generation"] for view in views] == [1, 2, 3, 4, 5]
    assert {view["by"] for view in views} == {f"user {login_name()}"}
    assert views[1]["summary"] == "ACL web changed (1 rule)"
    assert stack.json("show", "networks")[0]["source"] == f"{file}:4"
    assert stack.json("history", "web-acl", "--show", "1")["sources"]["networks/red-web"] == f"{file}:4"
