"""The blocks of the manual that slow tests run still exist, so that an edit of a page fails at once."""

import ast
import re

from tests.support.documents import blocks
from tests.support.paths import ROOT

CALL = re.compile(r'\bblock\(("\w+", "[^"]*")\)')


def test_each_block_that_a_test_names_exists_once() -> None:
    named = set()
    for file in (ROOT / "tests").rglob("*.py"):
        named.update(map(ast.literal_eval, CALL.findall(file.read_text())))
    assert named
    for language, start in sorted(named):
        found = [block for block in blocks(language) if block.text.startswith(start)]
        assert len(found) == 1, f"{len(found)} blocks of {language} begin with {start!r}"
