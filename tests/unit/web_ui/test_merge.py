"""A merge of two edits of a file has exactly both edits, or shows a conflict."""

import re
from copy import deepcopy
from random import Random

import pytest
import yaml

from tests.support.web_ui_modules import run_program

pytestmark = pytest.mark.ci  # The test needs the npm packages of the web UI.

PROGRAM = """
import { mergeTexts } from "./vswitchctl/web_ui/src/editor/merge";
const cases = JSON.parse(require("node:fs").readFileSync(0, "utf8"));
console.log(JSON.stringify(cases.map((texts) => mergeTexts(...texts))));
"""
CONFLICT = re.compile(r"^<{7} yours\n(.*?)^={7}\n(.*?)^>{7} applied\n", re.MULTILINE | re.DOTALL)
KEYS = ("routes", "description", "acls", "qos")


def merge(cases, tmp_path):
    return run_program(PROGRAM, cases, tmp_path)


def write(site):
    """Write a site, which has a list of lines for each object. Neighbours have lines in common."""
    lines = []
    for section, objects in site.items():
        lines.append(f"{section}:")
        for name, parts in objects.items():
            lines.append(f"  {name}:")
            lines += [f"    {part}" for part in parts]
    return "".join(f"{line}\n" for line in lines)


def create_site(random):
    rule = "- {{direction: in, action: allow, ports: {}}}".format
    acls = {f"acl{number}": [rule(22), rule(number)][: random.randint(1, 2)] for number in range(3)}
    nodes = {f"node{number}": ["kind: namespace", f"bridge: br{number % 2}"] for number in range(3)}
    return {"nodes": nodes, "acls": acls}


def edit(random, site, author):
    """Return a site with some edits. Each new line and name has its author's mark."""
    site = deepcopy(site)
    for step in range(random.randint(1, 2)):
        mark = f"{author}{step}"
        section = random.choice(list(site))
        objects = site[section]
        name = random.choice(list(objects))
        parts = objects[name]
        line = f"- {{direction: in, action: allow, description: {mark}}}"
        if section == "nodes":
            line = f"{KEYS[2 * (author == 'theirs') + step]}: {mark}"
        match random.choice(["add object", "delete object", "add line", "add line", "change", "delete line"]):
            case "add object":
                items = list(objects.items())
                items.insert(random.randint(0, len(items)), (mark, [parts[0], line]))
                site[section] = dict(items)
            case "delete object":
                del objects[name]
            case "add line":
                parts.insert(random.choice([len(parts), random.randint(0, len(parts))]), line)
            case "change":
                parts[-1] = line
            case "delete line" if len(parts) > 1:
                parts.pop(random.randrange(len(parts)))
    return site


def list_facts(text):
    """Return what each object has, without the order."""
    sections = yaml.load(text, yaml.CSafeLoader)
    facts = set()
    for section, objects in sections.items():
        for name, parts in (objects or {}).items():
            facts.add((section, name))
            items = parts.items() if isinstance(parts, dict) else parts or ()
            facts |= {(section, name, str(item)) for item in items}
    return facts


def test_each_of_2000_merges_has_exactly_both_edits_or_a_conflict(tmp_path) -> None:
    random = Random(1)
    sites = [create_site(random) for _ in range(2000)]
    cases = [
        [write(site), write(edit(random, site, "mine")), write(edit(random, site, "theirs"))]
        for site in sites
    ]
    clean = 0
    for texts, merged in zip(cases, merge(cases, tmp_path), strict=True):
        base, mine, theirs = map(list_facts, texts)
        if CONFLICT.search(merged):
            for side in (r"\1", r"\2"):  # Whichever side the user keeps, no line has moved.
                assert list_facts(CONFLICT.sub(side, merged)) <= mine | theirs, (texts, merged)
        else:
            assert list_facts(merged) == (mine & theirs) | (mine - base) | (theirs - base), (texts, merged)
            clean += 1
    assert clean > 1200


def test_a_last_rule_stays_in_its_acl_when_another_acl_follows(tmp_path) -> None:
    base = "acls:\n  web:\n    - {ports: 80}\n"
    rule = "    - {ports: 22}\n"
    other = "  db:\n    - {ports: 5432}\n"
    assert merge([[base, base + rule, base + other], [base, base + other, base + rule]], tmp_path) == 2 * [
        base + rule + other
    ]


def test_a_denial_and_a_permission_at_one_place_conflict(tmp_path) -> None:
    base = "acls:\n  web:\n    - {action: allow, ports: 8080}\n"
    denial = "    - {action: deny, ports: 22}\n"
    permission = "    - {action: allow, ports: 1-1000}\n"
    (merged,) = merge([[base, base + denial, base + permission]], tmp_path)
    assert CONFLICT.search(merged).groups() == (denial, permission)
