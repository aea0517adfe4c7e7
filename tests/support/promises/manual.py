"""Reads the code that the user manual shows. The design pages are for maintainers, and promise nothing."""

import re
from functools import cache

from tests.support.paths import ROOT, TOPOLOGIES


@cache
def shown_code() -> str:
    """Return the code blocks and inline code of the manual, and the examples that are written in Python."""
    pages = [page for page in (ROOT / "docs").rglob("*.md") if page.parent.name != "design"]
    parts = [example.read_text(encoding="utf-8") for example in TOPOLOGIES.glob("*.py")]
    for page in (ROOT / "README.md", *pages):
        parts += re.findall(r"```.*?```|`[^`]+`", page.read_text(encoding="utf-8"), re.DOTALL)
    return "\n".join(parts)


def shown_words() -> set[str]:
    return set(re.findall(r"\w+", shown_code()))


def imported_names() -> set[tuple[str, str]]:
    """Return each module and name that an example imports."""
    found = set()
    for module, names in re.findall(r"from (vswitchctl[\w.]*) import (.+)", shown_code()):
        found.update((module, name) for name in names.split(", "))
    return found
