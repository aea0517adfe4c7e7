"""Publish the files outside docs/ that readers of the manual need, and lead the links to them."""

import posixpath
import re
from pathlib import Path

from scripts.manual_site.github_markdown import outside_code

FOLDER = "repository"
"""The folder of the site that has a page for each published file."""

DOCUMENTS = (
    "README.md",
    "CHANGELOG.md",
    "SECURITY.md",
    "CONTRIBUTING.md",
    "LICENSE",
    "vswitchctl/pipeline/PIPELINE.md",
)
EXAMPLES = "topologies"
LANGUAGES = {".yaml": "yaml", ".py": "python", ".graphml": "xml"}
LINK = re.compile(r"\[(?P<text>[^][]*)\]\((?P<path>[^)#:\s]+)(?P<anchor>#[^)\s]*)?\)")


def published_files(checkout: Path) -> list[str]:
    """Return the paths, relative to the checkout, of the files outside docs/ that get a page."""
    examples = sorted(path.name for path in (checkout / EXAMPLES).iterdir() if path.suffix in LANGUAGES)
    return [*DOCUMENTS, *(f"{EXAMPLES}/{name}" for name in examples)]


class Repository:
    """The pages that the site has in addition to docs/. Paths are relative to the checkout."""

    def __init__(self, checkout: Path) -> None:
        self._checkout = checkout
        self._files = published_files(checkout)
        self._pages = {path: f"{FOLDER}/{path.removesuffix('.md')}.md" for path in self._files}
        self._pages[EXAMPLES] = f"{FOLDER}/{EXAMPLES}.md"
        self._sources = {page: path for path, page in self._pages.items()}

    def pages(self) -> dict[str, str]:
        """Return the Markdown of each page, keyed by the page's name in the site."""
        return {page: self._markdown(path) for path, page in self._pages.items()}

    def page_of(self, path: str) -> str | None:
        """Return the name that a file has in the site, or None if the site does not contain the file."""
        return path.removeprefix("docs/") if path.startswith("docs/") else self._pages.get(path)

    def relink(self, markdown: str, page: str) -> str:
        """Turn a page's links between files of the checkout into links between pages of the site."""
        source = self._sources.get(page, f"docs/{page}")

        def replace(link: re.Match[str]) -> str:
            target = posixpath.normpath(posixpath.join(posixpath.dirname(source), link["path"]))
            if link["path"].startswith("/") or not (self._checkout / target).exists():
                return link[0]  # MkDocs reports the broken link.
            target_page = self.page_of(target)
            if target_page is None:  # The site has no source code, so it names the file.
                return link["text"] if target in link["text"] else f"{link['text']} (`{target}`)"
            path = posixpath.relpath(target_page, posixpath.dirname(page) or ".")
            return f"[{link['text']}]({path}{link['anchor'] or ''})"

        return outside_code(markdown, lambda text: LINK.sub(replace, text))

    def _markdown(self, path: str) -> str:
        if path == EXAMPLES:
            examples = [file for file in self._files if file.startswith(f"{EXAMPLES}/")]
            items = "".join(f"- [{posixpath.basename(file)}]({file})\n" for file in examples)
            return f"# Example topologies\n\n{items}"
        file = self._checkout / path
        text = file.read_text(encoding="utf-8")
        if file.suffix == ".md":
            return text
        return f"# `{path}`\n\n````{LANGUAGES.get(file.suffix, 'text')}\n{text.rstrip()}\n````\n"
