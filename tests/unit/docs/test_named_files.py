"""The source files that comments and docstrings name exist."""

import io
import re
import tokenize
from collections.abc import Iterator
from pathlib import Path

from tests.support.paths import ROOT

FOLDERS = ("vswitchctl", "openflow_apps", "scripts", "tests")
GENERATED = {"node_modules", "static", "manual_site"}
FILE_NAME = re.compile(r"(?<![\w./*{}-])(?:[\w-]+/)*[\w-]+\.(?:py|tsx?)\b")

FOREIGN = (
    "ovs/",
    "pydantic_core/",
    "gns3server/",
    "readwrite/graphml.py",
    "examples/miniedit.py",
    "rest_router.py",
)
"""The names of other projects' files begin like this."""


def list_sources() -> Iterator[Path]:
    for folder in FOLDERS:
        for path in (ROOT / folder).rglob("*"):
            is_generated = folder == "vswitchctl" and not GENERATED.isdisjoint(path.relative_to(ROOT).parts)
            if path.suffix in (".py", ".ts", ".tsx") and not is_generated:
                yield path


def read_comments(path: Path) -> str:
    text = path.read_text()
    if path.suffix != ".py":
        return "\n".join(re.findall(r"//.*|/\*[\s\S]*?\*/", text))
    comments = []
    for token in tokenize.generate_tokens(io.StringIO(text).readline):
        is_docstring = token.type == tokenize.STRING and token.line.lstrip().startswith('"""')
        if is_docstring or token.type == tokenize.COMMENT:
            comments.append(token.string)
    return "\n".join(comments)


def test_the_files_that_comments_name_exist() -> None:
    """A name may leave out any of the file's leading folders."""
    sources = list(list_sources())
    known = set[str]()
    for path in sources:
        parts = path.relative_to(ROOT).parts
        known.update("/".join(parts[start:]) for start in range(len(parts)))

    def find_unknown(text: str) -> list[str]:
        lines = "\n".join(line for line in text.splitlines() if ".py" in line or ".ts" in line)
        names = FILE_NAME.findall(lines)
        return [name for name in names if name not in known and not name.startswith(FOREIGN)]

    assert find_unknown("See `lost/gone.py` and `docs/test_named_files.py`.") == ["lost/gone.py"]
    missing = {}
    for path in sources:
        # Tokenizing is slow, so the whole text is searched first.
        if find_unknown(path.read_text()) and (names := find_unknown(read_comments(path))):
            missing[str(path.relative_to(ROOT))] = names
    assert missing == {}
