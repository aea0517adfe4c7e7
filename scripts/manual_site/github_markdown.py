"""Make Python-Markdown, which MkDocs uses, read the pages as GitHub does."""

import re
from collections import Counter
from collections.abc import Callable

CODE_BLOCK = re.compile(r"^ *(`{3,}).*\n(?:.*\n)*? *\1$", re.MULTILINE)
LIST_ITEM = re.compile(r"^((?:\d+\.|[-*]) .*\n)((?:\n* .*\n)+)", re.MULTILINE)
WRAPPED_NUMBER = re.compile(r"^( +\d{3,})\. ", re.MULTILINE)
"""A number that ends a sentence at the start of a line. Python-Markdown would begin a list there."""
NESTING = 4
"""Python-Markdown takes only lines with this indentation for the content of a list item."""


def outside_code(markdown: str, change: Callable[[str], str]) -> str:
    """Apply `change` to the text between the code blocks."""
    parts = []
    position = 0
    for block in CODE_BLOCK.finditer(markdown):
        parts += [change(markdown[position : block.start()]), block[0]]
        position = block.end()
    return "".join([*parts, change(markdown[position:])])


def indent_list_items(markdown: str) -> str:
    """Indent the content of each list item by four spaces. GitHub accepts the width of the item's marker."""
    code = [range(*block.span()) for block in CODE_BLOCK.finditer(markdown)]

    def indent(item: re.Match[str]) -> str:
        if any(item.start() in block for block in code):
            return item[0]
        present = min(len(spaces) for spaces in re.findall(r"^ +", item[2], re.MULTILINE))
        content = re.sub(r"^(?= )", " " * (NESTING - present), item[2], flags=re.MULTILINE)
        return item[1] + outside_code(content, lambda text: WRAPPED_NUMBER.sub(r"\1\\. ", text))

    return LIST_ITEM.sub(indent, markdown)


def unescape_table_pipes(html: str) -> str:
    """Remove the backslash that protects a pipe in a table cell. Python-Markdown keeps it in code."""
    return re.sub(r"<td.*?</td>", lambda cell: cell[0].replace("\\|", "|"), html)


class Anchors:
    """The anchors of one page's headings. GitHub numbers a repeated heading as `limits-1`."""

    def __init__(self) -> None:
        self._uses: Counter[str] = Counter()

    def __call__(self, title: str, separator: str) -> str:
        name = re.sub(r"[^\w\- ]", "", title.lower()).replace(" ", separator)
        earlier = self._uses[name]
        self._uses[name] += 1
        return f"{name}-{earlier}" if earlier else name
