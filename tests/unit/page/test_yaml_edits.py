"""The web UI changes single values of a YAML file, and keeps all other text."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from typing import Any

import pytest
from playwright.sync_api import Browser, Error, Page

from tests.support.paths import ROOT

pytestmark = pytest.mark.full

SET = "([text, path, value]) => edits.setValue(text, path, value ?? undefined)"


@pytest.fixture(scope="module")
def page(browser: Browser) -> Iterator[Page]:
    modules = ROOT / "build/page/node_modules"
    source = ROOT / "vswitchctl/page/src/editor/yaml_edits.ts"
    command = [modules / ".bin/esbuild", "--bundle", "--loader=ts", "--global-name=edits"]
    script = subprocess.check_output(command, input=source.read_text(), cwd=modules.parent, text=True)
    with browser.new_page() as blank_page:
        blank_page.add_script_tag(content=script)
        yield blank_page


@pytest.mark.parametrize(
    ("text", "value", "expected"),
    [
        ("a:   {b: 1,  c: 2}  # x\n", [3, "4-5"], "a:   {b: [3, 4-5],  c: 2}  # x\n"),
        ("a: {c: 2}", "on", 'a: {c: 2, b: "on"}'),
        ("a: {}\n", "::/0", 'a: {b: "::/0"}\n'),
        ("a: {}\n", "x, y", 'a: {b: "x, y"}\n'),
        ("a:\n  c: 2  # x\n\n# y\nd: 1\n", True, "a:\n  c: 2  # x\n  b: true\n\n# y\nd: 1\n"),
        ("a:\n  c: |\n    # text\nd: 1\n", 1, "a:\n  c: |\n    # text\n  b: 1\nd: 1\n"),
        ("a:  # x\nd: 1\n", 1, "a: {b: 1}  # x\nd: 1\n"),
        ("d: 1\n", [{"c": 1}], "d: 1\na:\n  b:\n    - {c: 1}\n"),
        ("a:\n  b:\n  - 1 # x\n  - 2 # y\n", [3], "a:\n  # x\n  b: [3] # y\n"),
        ("x: &x {c: 1}\na: *x\n", 2, "x: &x {c: 1}\na: {c: 1, b: 2}\n"),
        ("x: &x {b: 1}\na: {<<: *x}\n", 2, "x: &x {b: 1}\na: {<<: *x, b: 2}\n"),
        ("a: {b: 1, c: 2}\n", None, "a: {c: 2}\n"),
        ("a: {c: 2, b: 1}\n", None, "a: {c: 2}\n"),
        ("a:\n  c: 2\n  b: 1\nd: 1\n", None, "a:\n  c: 2\nd: 1\n"),
        ("a:\n  c: 2\n  b: 1  # x\n", None, "a:\n  c: 2\n  # x\n"),
        ("a:\n  b: 1  # x\n  c: 2\n", None, "a:\n  # x\n  c: 2\n"),
    ],
)
def test_a_value_is_set_or_removed(page: Page, text: str, value: Any, expected: str) -> None:
    assert page.evaluate(SET, [text, ["a", "b"], value]) == expected


@pytest.mark.parametrize(
    ("text", "index", "expected"),
    [
        ("a:\n  # x\n  - 1\n", 0, "a:\n  - {b: 9}\n  # x\n  - 1\n"),
        ("a:\n- c: 1\n  d: 2 # x\n# y\n- 2\n", 1, "a:\n- c: 1\n  d: 2 # x\n- {b: 9}\n# y\n- 2\n"),
        ("a: [1]", 0, "a: [{b: 9}, 1]"),
        ("a: [1]", 1, "a: [1, {b: 9}]"),
        ("a: []", 0, "a: [{b: 9}]"),
        ("a: {c: 1} # x\n", 1, "a: [{c: 1}, {b: 9}] # x\n"),
    ],
)
def test_an_item_is_inserted(page: Page, text: str, index: int, expected: str) -> None:
    insert = "([text, index]) => edits.insertItem(text, ['a'], index, {b: 9})"
    assert page.evaluate(insert, [text, index]) == expected


@pytest.mark.parametrize("text", ["a: &x {b: 1}\nc: *x\n", "a: {b: &x 1}\nc: *x\n"])
def test_a_change_of_a_shared_value_is_refused(page: Page, text: str) -> None:
    with pytest.raises(Error, match="without affecting other keys"):
        page.evaluate(SET, [text, ["a", "b"], 2])
