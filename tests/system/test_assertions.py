"""The daemon refuses each command that would break an assertion, and says what the packets would do."""

from pathlib import Path

import pytest

from tests.support.commands import inside
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack
from tests.support.samples.asserted_shop import NEVER_LINE, RULE_LINE, SHOP, WITHOUT_ASSERTIONS, edited
from tests.support.waiting import until

pytestmark = pytest.mark.ci

stack = fresh_stack

WITHOUT_LIBVIRT = (", libvirt: true", "")
OPEN = ("from: {network: app}, protocol: tcp, ports: 5432", "from: 10.0.0.0/8")
PINGS = ("protocol: tcp, ports: 5432}\nexpect", "}\nexpect")


def pings(source: str) -> bool:
    return " 0 received" not in inside("ping", "-c1", "-W1", "10.2.0.9", namespace=source, check=False)


def refusal(stack: Stack, *arguments: str) -> str:
    done = stack.call(*arguments)
    assert done.returncode == 1, done
    return done.stderr


def test_no_command_breaks_an_assertion_and_a_rollback_warns(stack: Stack, tmp_path: Path) -> None:
    def write(name: str, text: str) -> str:
        (tmp_path / name).write_text(text)
        return str(tmp_path / name)

    file = write("shop.yaml", edited(WITHOUT_LIBVIRT, OPEN, text=WITHOUT_ASSERTIONS))
    stack.cli("apply", file, "--yes")
    until(lambda: pings("web1"), "the rule without the assertion lets the packet through")

    assertion, rule = (
        f"{file}:{NEVER_LINE}: error: expect.never[0]",
        f"allows the packet ({file}:{RULE_LINE})",
    )
    write("shop.yaml", edited(WITHOUT_LIBVIRT, OPEN))
    for command in (("validate", file), ("plan", file), ("apply", file, "--yes")):
        error = refusal(stack, *command)
        assert assertion in error and rule in error and "web1:eth0 reaches db1:eth0" in error

    write("shop.yaml", edited(WITHOUT_LIBVIRT, PINGS))
    assert "assertion holds: never from network web to network db" in stack.cli("validate", file)
    stack.cli("apply", file, "--yes")
    stack.kill_daemon()
    stack.cli("up")
    acl = write("acl.yaml", "- {direction: in, action: allow}")
    node = write("node.yaml", "{kind: namespace, bridge: br0, interfaces: {eth0: {network: db, ip: auto}}}")
    for command in (("acl", "set", "shop", "db", acl), ("node", "set", "shop", "db2", node)):
        assert assertion in refusal(stack, *command) and assertion in refusal(stack, *command, "--dry-run")
    until(lambda: pings("app1"), "the allowed packet passes")
    assert not pings("web1")
    assert f"assertion holds: never from network web to network db ({file}:{NEVER_LINE})" in stack.cli(
        "verify", "shop"
    )

    stack.cli("plan", write("exported.yaml", stack.cli("history", "shop", "--show", "2")))
    weaker = write(
        "weaker.yaml",
        edited(WITHOUT_LIBVIRT, ("name: shop", "name: shop\ndescription: new"), PINGS).partition("  always")[
            0
        ],
    )
    marked = [
        line for line in stack.cli("plan", weaker, code=2).splitlines() if line[:2] in ("+ ", "- ", "~ ")
    ]
    assert marked[0].startswith("- assertion always from network app to network db") and len(marked) == 2
    assert "add --yes" in refusal(stack, "apply", weaker), "a script must confirm that an assertion goes"

    done = stack.call("rollback", "shop", "--to", "1", "--yes")
    assert done.returncode == 0, done
    assert (
        "drops the assertion 'never from network web to network db' and breaks it"
        in done.stdout + done.stderr
    )
    until(lambda: pings("web1"), "the rollback has opened the database")
    stack.cli("rollback", "shop", "--to", "2", "--yes")
    assert assertion in refusal(stack, "acl", "set", "shop", "db", acl)


def test_the_api_validates_the_assertions_of_a_draft(stack: Stack) -> None:
    with stack.http() as http:
        for text, is_valid in ((SHOP, True), (edited(OPEN), False)):
            document = http.post("/topologies:read", json={"file": "shop.yaml", "text": text}).json()[
                "document"
            ]
            draft = {key: document[key] for key in ("topology", "sources")}
            result = http.post("/topologies:validate", json=draft).json()
            assert result["valid"] == is_valid
            assert [finding["line"] for finding in result["findings"]] == ([] if is_valid else [NEVER_LINE])
