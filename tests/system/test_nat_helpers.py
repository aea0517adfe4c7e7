"""A new host leaves the FTP and TFTP helpers off where they have an advisory, and an upgraded one warns."""

from pathlib import Path
from typing import Any

import pytest

from tests.support.daemon.stack import Stack
from tests.support.scenarios import nat_protocols as nat
from tests.support.scenarios.nat import FAR
from tests.support.waiting import until

pytestmark = pytest.mark.userspace_only

BEHIND_AN_ACL = nat.OPEN, nat.SERVER, "10.1.0.12"


def restart(stack: Stack, setting: str, version: str = "3.1.0") -> None:
    """Start the daemon again, beside an Open vSwitch that claims the given release."""
    stack.kill_daemon()
    stack.env["VSWITCHCTL_FTP_HELPERS"] = setting
    stack.vsctl("set", "Open_vSwitch", ".", f'ovs_version="{version}"')
    stack.cli("up")
    until(lambda: all(view["status"] == "in-sync" for view in stack.get("/topologies")), "all is in sync")


def has_helpers(stack: Stack) -> bool:
    return "alg=" in stack.ofctl("dump-flows", "np-br")


def findings(stack: Stack) -> list[dict[str, Any]]:
    return [finding for finding in stack.get("/doctor") if finding["check"] == "FTP helpers"]


def trace_note(stack: Stack, source: str, to: str, *options: str) -> str:
    return stack.json("trace", source, to, *options)["forth"]["note"]


def test_the_helpers_follow_the_setting_and_the_release_of_the_switch(
    fresh_stack: Stack, tmp_path: Path
) -> None:
    stack = fresh_stack
    restart(stack, "auto")
    with nat.applied(stack, tmp_path):
        assert not has_helpers(stack)
        with nat.ftp_session(nat.OPEN, "far", FAR) as (commands, replies):
            commands.sendall(b"PORT 10,1,0,14,78,32\r\n")
            assert replies.recv(100) == b"PORT 10,1,0,14,78,32\r\n", "nothing reads the command"
        (finding,) = findings(stack)
        assert finding["level"] == "ok"
        assert "ftp_helpers = on" in finding["found"]
        assert "ftp_helpers = on" in stack.cli("trace", nat.OPEN, FAR, "--tcp", "21")
        assert "TFTP helper" in trace_note(stack, nat.OPEN, nat.SERVER, "--udp", "69")
        assert not trace_note(stack, nat.OPEN, FAR, "--tcp", "22")
        assert stack.json("verify", "protocols")["differences"] == []

        restart(stack, "auto", version="3.7.1")
        assert has_helpers(stack)
        assert not findings(stack)

        (stack.state_dir / "intent.db.helpers").write_text('"kept"')  # Release 0.13.0 can leave this file.
        restart(stack, "auto")
        assert not has_helpers(stack)

        restart(stack, "on")
        assert not findings(stack)
        for path in (nat.PATHS["source NAT"], BEHIND_AN_ACL):
            nat.check_ftp(*path)
            nat.check_tftp(*path)
        for _, _, address in (nat.PATHS["source NAT"], nat.PATHS["hairpin"], BEHIND_AN_ACL):
            assert not trace_note(stack, nat.OPEN, address, "--tcp", "21")

        restart(stack, "off")
        assert not has_helpers(stack)
        assert [finding["level"] for finding in findings(stack)] == ["ok"]
