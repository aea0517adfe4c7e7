"""The MkDocs plugin that connects the other modules of this folder to the steps of a build."""

import posixpath
import re
from pathlib import Path

from mkdocs.config.base import LegacyConfig
from mkdocs.config.defaults import MkDocsConfig
from mkdocs.exceptions import PluginError
from mkdocs.plugins import BasePlugin
from mkdocs.structure.files import File, Files, InclusionLevel
from mkdocs.structure.pages import Page

from scripts.manual_site import diagrams
from scripts.manual_site.github_markdown import Anchors, indent_list_items, unescape_table_pipes
from scripts.manual_site.repository import Repository
from scripts.manual_site.search import add_search
from scripts.manual_site.sidebar import read_sidebar


class ManualPlugin(BasePlugin[LegacyConfig]):  # type: ignore[no-untyped-call]
    def __init__(self, checkout: Path) -> None:
        self._checkout = checkout
        self._repository = Repository(checkout)

    def on_config(self, config: MkDocsConfig) -> None:
        config.nav = [{"Overview": "README.md"}, *read_sidebar(self._checkout, self._repository)]

    def on_files(self, files: Files, /, *, config: MkDocsConfig) -> None:
        for name, markdown in self._repository.pages().items():
            files.append(File.generated(config, name, content=markdown, inclusion=InclusionLevel.NOT_IN_NAV))

    def on_page_markdown(self, markdown: str, /, *, page: Page, config: MkDocsConfig, files: Files) -> str:
        name = page.file.src_uri

        def replace_diagram(block: re.Match[str]) -> str:
            picture = f"{name.removesuffix('.md')}-{block.start()}.svg"
            try:
                files.append(File.generated(config, picture, content=diagrams.draw(block[1])))
            except diagrams.DiagramError as error:
                raise PluginError(f"cannot draw a diagram of {name}: {error}") from error
            return f"![A diagram of what this section describes]({posixpath.basename(picture)})"

        config.mdx_configs["toc"]["slugify"] = Anchors()
        markdown = indent_list_items(self._repository.relink(markdown, name))
        return diagrams.BLOCK.sub(replace_diagram, markdown)

    def on_page_content(self, html: str, /, *, page: Page, config: MkDocsConfig, files: Files) -> str:
        # Wide tables and code scroll sideways, which takes the focus if the reader has only a keyboard.
        return re.sub(r"<(table|pre)>", r'<\1 tabindex="0">', unescape_table_pipes(html))

    def on_post_build(self, *, config: MkDocsConfig) -> None:
        site = Path(config.site_dir)
        add_search(site)
        for name in ("sitemap.xml", "sitemap.xml.gz"):  # The site has no public address.
            (site / name).unlink()
