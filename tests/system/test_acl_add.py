"""A blocked connection is found by its addresses, and allowed with `acl add`."""

import shlex
from pathlib import Path

from tests.support import documents
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack
from tests.support.scenarios.reject import told
from tests.support.traffic.pings import pings

stack = fresh_stack

__all__ = ["told"]

OTHER, WEB = "10.1.0.22", "10.1.0.11"


def test_the_documented_rule_is_added_and_rolled_back(stack: Stack, tmp_path: Path) -> None:
    # The example has a libvirt network, so `apply` warns unless a libvirt replies.
    stack.env["VSWITCHCTL_LIBVIRT_URIS"] = "test:///default"
    stack.cli("restart")
    file = tmp_path / "filtered.yaml"
    file.write_text(documents.topology("filtered"))
    stack.apply(file)
    add, undo = (
        shlex.split(block, comments=True)[1:]
        for block in documents.section("Add a rule from the command line")
    )

    assert stack.cli(*add).splitlines()[:1] == documents.remarks(shlex.join(["vswitchctl", *add]))
    stack.cli("plan", str(file), code=2)

    stack.cli(*undo)
    stack.cli("plan", str(file))
    stack.cli("destroy", "filtered", "--yes")


def test_an_added_rule_lets_a_ping_pass_until_the_rollback(told: tuple[Stack, Path]) -> None:
    stack, _ = told
    blocked = stack.json("trace", OTHER, WEB, code=2)
    assert blocked["source"] == "other:eth0" and not pings("other", WEB)
    lines = [rule["source"] for rule in stack.json("acls", "web")]

    added = stack.cli("acl", "add", "web", "--from", "other", "--icmp")
    assert added.splitlines()[0] == "added rule 2 to ACL web: allow in icmp from interface other:eth0"
    assert pings("other", WEB) and not pings("client", WEB)
    assert "rule 2 of ACL web" in stack.cli("trace", OTHER, WEB)
    assert [rule["source"] for rule in stack.json("acls", "web")][::2] == lines
    assert stack.json("status", WEB)["subjects"] == ["web-told/interfaces/web:eth0"]

    stack.cli("rollback", "--yes")
    assert not pings("other", WEB)
    assert {line["interface"] for line in stack.json("acls", "--log")} == {"web:eth0"}
