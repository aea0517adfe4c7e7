"""Read the sidebar of the site from the two indexes, so that the order of the pages is stated only there."""

import posixpath
import re
from pathlib import Path

from scripts.manual_site.repository import LINK, Repository

INDEX = "docs/README.md"
DESIGN_INDEX = "docs/design/README.md"

Entries = list[dict[str, str]]
"""The label and the page of each entry, in the form of the setting `nav` of MkDocs."""


def read_sidebar(checkout: Path, repository: Repository) -> list[dict[str, Entries]]:
    """Return a part for each section of the manual's index. The design pages continue the last part."""
    _, *sections = re.split(r"^## ", (checkout / INDEX).read_text(encoding="utf-8"), flags=re.MULTILINE)
    parts = {section.partition("\n")[0]: _entries(section, INDEX, repository) for section in sections}
    *_, last = parts.values()
    last += _entries((checkout / DESIGN_INDEX).read_text(encoding="utf-8"), DESIGN_INDEX, repository)
    return [{title: entries} for title, entries in parts.items()]


def _entries(markdown: str, index: str, repository: Repository) -> Entries:
    """Return the links with which the list items and the table rows of an index begin."""
    entries = []
    for link in re.finditer(rf"^[-|] {LINK.pattern}", markdown, re.MULTILINE):
        path = posixpath.normpath(posixpath.join(posixpath.dirname(index), link["path"]))
        entries.append({link["text"].replace("`", ""): repository.page_of(path) or path})
    return entries
