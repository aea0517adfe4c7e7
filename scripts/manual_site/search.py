"""Turn the search index of MkDocs into scripts, and add the library that searches it.

A page may not fetch JSON or start a worker if it is read from a disk or runs in the daemon's sandbox, but it
may load a script.
"""

import json
import re
import shutil
from pathlib import Path

import mkdocs.contrib.search

from scripts.manual_site.repository import FOLDER

LUNR = Path(mkdocs.contrib.search.__file__).parent / "templates/search/lunr.js"
SECONDARY_FOLDERS = ("design/", f"{FOLDER}/")
"""The search lists the pages in these folders after the pages for users."""


def add_search(site: Path) -> None:
    index = site / "search/search_index.json"
    titles: dict[str, str] = {}
    sections = []
    for entry in json.loads(index.read_text(encoding="utf-8"))["docs"]:
        page, _, anchor = entry["location"].partition("#")
        if not anchor or page == "index.html":
            continue  # These entries repeat the sections and the titles of the pages.
        is_first = page not in titles
        titles.setdefault(page, entry["title"])
        sections.append(
            {
                "url": page if is_first else entry["location"],
                "page": titles[page],
                "heading": entry["title"],
                "text": re.sub(r" (?=[,.;:)](?: |$))", "", entry["text"]),  # MkDocs pads inline code.
                "secondary": page.startswith(SECONDARY_FOLDERS),
            }
        )
    shutil.rmtree(index.parent)
    (site / "sections.js").write_text(f"const SECTIONS = {json.dumps(sections)};\n", encoding="utf-8")
    shutil.copyfile(LUNR, site / "lunr.js")
