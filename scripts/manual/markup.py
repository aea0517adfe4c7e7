"""Format text from the code as Markdown."""

import re
from collections.abc import Iterable, Sequence


def escape(text: str) -> str:
    """Return the text on one line, and escape the characters that Markdown would read as markup."""
    # The parts with an odd index are code spans, in which a backslash would be shown as it is.
    parts = re.split(r"(`[^`]*`)", " ".join(text.split()))
    return "".join(
        part if index % 2 else re.sub(r"([*<\[\\])", r"\\\1", part) for index, part in enumerate(parts)
    )


def table(headings: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = [headings, ["---"] * len(headings), *rows]
    return "\n".join("| " + " | ".join(cell.replace("|", "\\|") for cell in line) + " |" for line in lines)


def page(title: str, source: str, paragraphs: Iterable[str]) -> str:
    """Return a page that ends with a comment which names the code that the page is generated from."""
    notice = f"<!-- Do not edit this page. Edit {source}, and run: python scripts/manual/generate.py -->"
    return "\n\n".join([f"# {title}", *paragraphs, notice]) + "\n"
