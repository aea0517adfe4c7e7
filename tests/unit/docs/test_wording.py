"""Docstrings, help texts, messages and docs are in the terms of the field: words that they do not use."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.paths import ROOT

UNUSED = {
    r"wh(o|om|oever)|no(body| one)|(some|any|every)(body|one)": "the program, host or packet: 'the caller'",
    r"does not tell|do not tell|tells? of": "'reports', 'refused to dump'",
    r"(at most|no more than) so (many|much)": "'maximum number of flows'",
    r"ears|doings|strangers?": "'handlers', 'changes', 'foreign objects'",
    r"stands? still|standstill": "'pause', 'downtime'",
}
"""Words -> what to write instead."""


def texts_of_code(file: Path) -> Iterator[tuple[int, str]]:
    """(line, text) of each docstring, help text and message: the strings with a space."""
    for node in ast.walk(ast.parse(file.read_text(encoding="utf-8"))):
        if isinstance(node, ast.Constant) and isinstance(node.value, str) and " " in node.value:
            yield node.lineno, node.value


def found_in(text: str) -> list[str]:
    """The words that a text should not have, each with what to write."""
    return [
        f"'{word[0]}': write {instead}"
        for words, instead in UNUSED.items()
        for word in re.finditer(rf"\b({words})\b", text, re.IGNORECASE)
    ]


def test_the_words_are_found() -> None:
    assert found_in("the whole dump, anyhow") == []
    assert found_in("The switch does not tell.\nNo more than so many.") == [
        "'does not tell': write 'reports', 'refused to dump'",
        "'No more than so many': write 'maximum number of flows'",
    ]
    assert found_in("if any" + "body asks")


@pytest.mark.parametrize("folder", ["vswitchctl", "openflow_apps"])
def test_code_speaks_in_the_terms_of_the_field(folder: str) -> None:
    wrong = [
        f"{file.relative_to(ROOT)}:{line}: {reason}"
        for file in sorted((ROOT / folder).rglob("*.py"))
        for line, text in texts_of_code(file)
        for reason in found_in(text)
    ]
    assert not wrong, "\n".join(wrong)


def test_docs_speak_in_the_terms_of_the_field() -> None:
    files = [*ROOT.glob("*.md"), *(ROOT / "docs").rglob("*.md"), *(ROOT / "vswitchctl").rglob("*.md")]
    files += (ROOT / "topologies").glob("*.yaml")
    wrong = [
        f"{file.relative_to(ROOT)}:{number}: {reason}"
        for file in sorted(files)
        for number, line in enumerate(file.read_text(encoding="utf-8").splitlines(), 1)
        for reason in found_in(line)
    ]
    assert not wrong, "\n".join(wrong)
