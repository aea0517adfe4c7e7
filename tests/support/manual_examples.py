"""The topology files that the YAML blocks of the manual add up to.

A block with the key `name` is a complete file. A block that begins with a comment is some other kind of file.
Any other block is a fragment, which is merged into the page's previous file.
"""

from typing import Any, NamedTuple

import yaml

from tests.support.documents import Block, Line, blocks


class Example(NamedTuple):
    """A topology file as it stands after one block of a page."""

    place: Line
    text: str
    is_fragment: bool

    @property
    def data(self) -> dict[str, Any]:
        return dict(yaml.safe_load(self.text))


def is_other_file(block: Block) -> bool:
    return block.text.startswith("#")


def merged(file: Any, fragment: Any) -> Any:
    """Merge mappings key by key. Any other value of the fragment replaces that of the file."""
    if not (isinstance(file, dict) and isinstance(fragment, dict)):
        return fragment
    return file | {key: merged(file.get(key), value) for key, value in fragment.items()}


def examples(document: str) -> list[Example]:
    """Return the files of a page in their order. A fragment that follows no file stands alone."""
    found: list[Example] = []
    for block in blocks("yaml", document):
        if is_other_file(block):
            continue
        data = yaml.safe_load(block.text)
        if "name" in data:
            found.append(Example(block.lines[0], block.text, is_fragment=False))
        else:
            text = yaml.safe_dump(merged(found[-1].data if found else {}, data), sort_keys=False)
            found.append(Example(block.lines[0], text, is_fragment=True))
    return found
