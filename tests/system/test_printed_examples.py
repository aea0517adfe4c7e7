"""The documents' ```console blocks, run as they stand: what they show is what is printed."""

import re
import shlex
import subprocess
from pathlib import Path

import pytest

from tests.support import documents
from tests.support.daemon import forked
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack
from tests.support.ordinary_users import User
from tests.support.paths import ROOT
from tests.support.scenarios.acl import CLIENT, apply_lan, example
from tests.support.scenarios.rented_server import FAR4, HOST4, PROVIDER, ask, provider, serving
from tests.support.traffic.background_ping import pinging
from tests.support.waiting import until

stack = fresh_stack

COLUMNS = 110
"""How wide the documents' terminal is."""


PAGES = sorted({block.document for block in documents.blocks("console")})


def commands(*pages: str) -> list[tuple[str, str]]:
    """(command, what it prints); a line of `...` stands for any lines."""
    found = []
    for block in documents.blocks("console", *pages):
        for part in re.split(r"^\$ ", block.text, flags=re.M)[1:]:
            command, _, output = part.partition("\n")
            found.append((command, output))
    return found


def as_typed(stack: Stack, command: str, directory: Path) -> str:
    words = [word.replace("/run/vswitchctl/", f"{stack.run_dir}/") for word in shlex.split(command)]
    env = {**stack.env, "COLUMNS": str(COLUMNS)}
    if words[0] == "vswitchctl":
        done = forked.run(words[1:], env, directory, timeout=60)
    else:
        done = subprocess.run(
            words, env=env, cwd=directory, capture_output=True, text=True, timeout=60, check=False
        )
    assert not done.stderr, done.stderr
    return done.stdout


def test_all_kinds_of_commands_are_found() -> None:
    assert {shlex.split(command)[0] for command, _ in commands()} == {"vswitchctl", "curl", "sed"}


@pytest.mark.parametrize("page", PAGES)
def test_a_page_shows_what_is_printed(
    stack: Stack, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, page: str
) -> None:
    """Each begins with the example `web-acl` applied, whatever the others change."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    stack.env["PYTHONPATH"] = str(ROOT)
    apply_lan(stack, Path("web-acl.yaml"), example())
    with pinging("other", CLIENT[0]):  # whose packets `trace --live` shows
        for command, output in commands(page):
            wanted = ".*".join(map(re.escape, re.split(r"^\.\.\.$", output, flags=re.M)))
            printed = as_typed(stack, command, tmp_path)
            if printed and not printed.endswith("\n"):
                printed += "\n"
            assert re.fullmatch(wanted, printed, re.S), f"$ {command}\n{printed}"


def test_the_tour_of_the_front_page(stack: Stack) -> None:
    (block,) = documents.section("A tour")
    for line in block.splitlines():
        program, *words = shlex.split(line, comments=True)
        if program == "vswitchctl":
            stack.cli(*words, code=2 if words[0] == "plan" else 0)
    assert not (stack.run_dir / "api.sock").exists()
    stack.cli("up")


def test_the_example_of_the_readme_prints_what_the_readme_shows(stack: Stack, tmp_path: Path) -> None:
    # The example has a libvirt network, so `apply` warns unless a libvirt replies.
    stack.env["VSWITCHCTL_LIBVIRT_URIS"] = "test:///default"
    stack.cli("restart")
    (example,) = documents.blocks("yaml", "README.md")
    (tmp_path / "shop.yaml").write_text(example.text)
    apply, edit, apply_again = "".join(documents.section("Refuse a dangerous change")).splitlines()
    (probe,) = documents.section("Find the fault inside a guest")
    with provider(), serving(PROVIDER):
        as_typed(stack, apply, tmp_path)
        assert ask("app1", FAR4) == f"{PROVIDER} saw {HOST4}"
        as_typed(stack, edit, tmp_path)
        refused = forked.run(shlex.split(apply_again)[1:], stack.env, tmp_path, timeout=60)
        probed = as_typed(stack, probe, tmp_path)
        stack.cli("destroy", "shop", "--yes")
    assert " ".join(documents.block("text", "the network delivers the packet, but db1").split()) in probed
    assert refused.returncode == 1
    shown = documents.block("text", "shop.yaml:16: error")
    assert " ".join(shown.splitlines()) in refused.stderr  # The README wraps the long line.


@pytest.mark.ci
def test_the_graph_of_the_readme_carries_a_ping_and_has_the_flow_shown(stack: Stack, tmp_path: Path) -> None:
    (program,) = documents.blocks("python", "README.md")
    (tmp_path / "square.py").write_text(program.text)
    apply, ping, _sleep, query = "".join(documents.section("Apply a graph and query its flows")).splitlines()
    as_typed(stack, apply, tmp_path)
    assert " 0% packet loss" in as_typed(stack, ping, tmp_path)
    shown = documents.blocks("text", "README.md")[-1].text.strip()
    until(lambda: as_typed(stack, query, tmp_path).strip() == shown, "the counter has caught up")
    stack.cli("destroy", "square", "--yes")


@pytest.mark.userspace_only
def test_the_mininet_lab_of_the_readme_names_the_line_shown(tmp_path: Path) -> None:
    user = User(tmp_path / "home")
    user.save("firewall.py", documents.blocks("python", "docs/tutorials/from-mininet.md")[1].text)
    _sandbox, app, mininet = "".join(documents.section("Run a Mininet lab without root")).splitlines()
    *typed, shown = documents.block("text", "mininet> pingall").splitlines()
    user.save("typed", "".join(f"{line.removeprefix('mininet> ')}\n" for line in typed))
    printed = user.in_sandbox(f"{app}\necho source typed | {mininet}")
    assert re.search(".*".join(map(re.escape, shown.split("..."))), printed), printed
