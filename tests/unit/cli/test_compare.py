"""compare, as typed, and its function for Python."""

import json
import subprocess
from pathlib import Path

import networkx as nx
import pytest
from markdown_it import MarkdownIt

from tests.support.api.command_line import COMMAND
from tests.support.paths import ROOT
from vswitchctl.client import compare
from vswitchctl.errors import InvalidTopology, UserError

SHOP = """
name: shop
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1}
  db: {subnets: 10.2.0.0/24, gateway: 10.2.0.1}
routers:
  edge: {networks: [web, db]}
nodes:
  br0: {kind: bridge}
  app1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: auto}}}
  db1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: db, ip: auto, acls: db}}}
acls:
  db:
    - {direction: in, action: allow, from: {network: web}, protocol: tcp, ports: [5432]}
expect:
  never:
    - {from: {network: web}, to: {network: db}, protocol: tcp, ports: 22}
"""
WIDER = SHOP.replace("[5432]", "[80, 5432]")
BROKEN = SHOP.replace("[5432]", "[22, 5432]")


def write(folder: Path, old: str, new: str) -> tuple[Path, Path]:
    (folder / "old.yaml").write_text(old)
    (folder / "new.yaml").write_text(new)
    return folder / "old.yaml", folder / "new.yaml"


def run(folder: Path, old: str, new: str, *options: str) -> subprocess.CompletedProcess[str]:
    write(folder, old, new)
    command = [*COMMAND, "compare", "old.yaml", "new.yaml", *options]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False, timeout=120)


def test_a_loss_passes_and_the_text_says_what_only_a_site_knows(tmp_path: Path) -> None:
    done = run(tmp_path, WIDER, SHOP, "--fail-on-gain")
    assert (done.returncode, done.stderr) == (0, "")
    assert "ports: [80, 5432] -> [5432]  (new.yaml:14)" in done.stdout
    assert "lost   tcp 80: app1:eth0 → db1:eth0" in done.stdout
    assert "assertion holds: never from network web to network db, tcp 22" in done.stdout
    assert "Only a plan on the site knows the VMs that have joined" in done.stdout


def test_a_broken_assertion_fails_but_the_traffic_is_still_shown(tmp_path: Path) -> None:
    done = run(tmp_path, SHOP, BROKEN, "--json")
    reply = json.loads(done.stdout)
    assert done.returncode == 1
    assert [change["traffic"] for change in reply["declared"]["traffic"]] == ["tcp 22"]
    assert [(one["status"], one["rule_line"]) for one in reply["assertions"]] == [("broken", "new.yaml:14")]


def test_markdown_keeps_the_users_words_as_text(tmp_path: Path) -> None:
    words = "``` @all <img src=x> [a](b) ````"
    described = WIDER.replace("name: shop", f'name: shop\ndescription: "x\\n```\\n{words}"')
    done = run(tmp_path, SHOP, described, "--markdown")
    tokens = MarkdownIt().parse(done.stdout)
    assert done.returncode == 0
    assert any(words in token.content for token in tokens if token.type == "fence")
    assert not any("@all" in token.content for token in tokens if token.type != "fence")


def test_the_job_of_the_guide_fails_on_a_branch_that_gains_traffic(tmp_path: Path) -> None:
    job = (ROOT / "docs/how-to/review-a-change.md").read_text().split("```sh\n")[1].split("```")[0]
    (tmp_path / "site.yaml").write_text(SHOP)
    (tmp_path / "branch").write_text(WIDER)
    script = f"""
        vswitchctl() {{ {" ".join(COMMAND)} "$@"; }}
        git init -q; git add site.yaml; git -c user.name=a -c user.email=a@example.org commit -qm base
        git update-ref refs/remotes/origin/main HEAD; mv branch site.yaml
        {job}"""
    done = subprocess.run(["bash", "-ec", script], cwd=tmp_path, check=False, timeout=120)
    assert done.returncode == 2
    assert "gained tcp 80: app1:eth0 → db1:eth0" in (tmp_path / "review.md").read_text()


def test_a_change_may_repair_an_assertion(tmp_path: Path) -> None:
    view = compare(*write(tmp_path, BROKEN, SHOP))
    assert (view.holds, view.may_gain) == (True, False)


def test_a_dropped_assertion_that_the_change_breaks_is_a_warning(tmp_path: Path) -> None:
    view = compare(*write(tmp_path, SHOP, BROKEN.partition("expect:")[0]))
    assert "drops the assertion" in view.warnings[0]


def test_automatic_addresses_stay_as_on_a_site(tmp_path: Path) -> None:
    first = "  a0: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: auto}}}\n  app1:"
    assert compare(*write(tmp_path, SHOP, SHOP.replace("  app1:", first))).declared.addresses == ()


def test_traffic_that_was_not_compared_may_be_gained(tmp_path: Path) -> None:
    view = compare(*write(tmp_path, SHOP, SHOP.replace("10.2.0.1}", "10.2.0.1, mtu: 1400}")))
    assert view.declared.not_compared and view.may_gain


def test_what_a_plan_refuses_is_refused(tmp_path: Path) -> None:
    reversed_rule = SHOP.partition("expect:")[0].replace("in, action: allow, from", "out, action: allow, to")
    with pytest.raises(InvalidTopology, match="no inbound rule would remain"):
        compare(*write(tmp_path, SHOP, reversed_rule))
    with pytest.raises(InvalidTopology, match=r"old\.yaml:\d+"):
        compare(*write(tmp_path, SHOP.replace("acls: db", "acls: bd"), SHOP))
    with pytest.raises(UserError, match="named 'shop' and 'store'"):
        compare(*write(tmp_path, SHOP, SHOP.replace("shop", "store")))


def test_two_graphs_are_compared() -> None:
    old = nx.path_graph(["h1", "s1", "s2", "h2"])
    nx.set_node_attributes(old, "bridge", "kind")
    old.graph["networks"] = {"lan": {"subnets": "10.0.0.0/24"}}
    for number in (1, 2):
        old.add_node(f"h{number}", kind="namespace", network="lan", ip=f"10.0.0.{number}/24")
    new = old.copy()
    new.remove_edge("s1", "s2")
    lost = compare(old, new)
    assert lost.impact.lost and not lost.may_gain
    assert compare(new, old).may_gain and compare(None, old).may_gain
    assert compare(old, old).declared.changes == ()
