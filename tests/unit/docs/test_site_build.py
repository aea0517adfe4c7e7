"""The manual builds as a site that reads like the pages on GitHub, and a fault in a page fails the build."""

import re
from collections import Counter
from pathlib import Path

import pytest
from markdown_it import MarkdownIt

from scripts.manual_site import build, diagrams
from scripts.manual_site.repository import Repository
from tests.support.documents import DESIGN, DOCUMENTS, MANUAL, anchors, headings
from tests.support.paths import ROOT


def html_of(site: Path, document: str) -> str:
    page = Repository(ROOT).page_of(document)
    assert page is not None
    return (site / page.replace("README.md", "index.md")).with_suffix(".html").read_text()


def main_text(html: str) -> str:
    return html.partition("<main>")[2].partition("</main>")[0]


def test_every_link_of_the_site_leads_to_one_of_its_files(manual_site: Path) -> None:
    """MkDocs checks the links of the Markdown, but not those of the theme."""
    targets = {
        (page.parent, target)
        for page in manual_site.rglob("*.html")
        for target in re.findall(r'<[^<>]* (?:href|src|action)="(?!https?://)([^"#]+)', page.read_text())
    }
    assert len(targets) > len(MANUAL)
    assert [(folder, target) for folder, target in targets if not (folder / target).is_file()] == []


def test_no_page_loads_a_file_from_another_host(manual_site: Path) -> None:
    pages = list(manual_site.rglob("*.html"))
    assert len(pages) > len(MANUAL)
    assert [
        page for page in pages if re.search(r'<(img|link|script)[^>]*"(https?:)?//', page.read_text())
    ] == []


def test_the_sidebar_has_the_parts_of_the_index_and_ends_with_the_design(manual_site: Path) -> None:
    sidebar = (manual_site / "index.html").read_text().partition('class="sidebar"')[2]
    parts = [heading.title for heading in headings("docs/README.md")[1:]]
    assert re.findall(r"<summary>(.*?)</summary>", sidebar) == parts
    assert sidebar.rpartition("<summary>")[2].count('href="design/') == len(DESIGN)


def test_each_page_has_the_structure_that_it_has_on_github(manual_site: Path) -> None:
    """Where this fails, a list or a table usually needs a blank line before it."""

    def structure(html: str) -> Counter[str]:
        return Counter(re.findall(r"<(ol|ul|li|pre|table|tr|td)[ >]", html))

    common_mark = MarkdownIt().enable("table")
    texts = {page: diagrams.BLOCK.sub("", (ROOT / page).read_text()) for page in DOCUMENTS}
    on_github = {page: structure(common_mark.render(text)) for page, text in texts.items()}
    assert {page: structure(main_text(html_of(manual_site, page))) for page in DOCUMENTS} == on_github


def test_each_page_has_the_anchors_that_it_has_on_github(manual_site: Path) -> None:
    on_github = {page: anchors(heading.title for heading in headings(page)) for page in DOCUMENTS}
    assert {
        page: re.findall(r'<h\d id="(.*?)"', html_of(manual_site, page)) for page in DOCUMENTS
    } == on_github


def test_every_page_that_the_web_ui_names_exists(manual_site: Path) -> None:
    """The source has whole addresses, or names such as "how-to/install" from which it builds them."""
    folders = "|".join(sorted({Path(page).parent.name for page in MANUAL}))
    pattern = re.compile(rf"""(?:/manual/|["'`])((?:{folders})/[\w-]+)(?:\.html)?(?:#([\w-]+))?["'`]""")
    sample = """href="/manual/how-to/a.html#b", "reference/c", `/manual/${page}.html`"""
    assert pattern.findall(sample) == [("how-to/a", "b"), ("reference/c", "")]
    for source in (ROOT / "vswitchctl/web_ui/src").rglob("*.ts*"):
        for name, anchor in pattern.findall(source.read_text()):
            page = manual_site / f"{name}.html"
            assert page.is_file(), f"{source.name} links to {name}"
            assert not anchor or f'id="{anchor}"' in page.read_text(), (
                f"{source.name} links to {name}#{anchor}"
            )


def test_the_licence_file_names_the_bundled_version_of_the_search_library(manual_site: Path) -> None:
    version, owner = re.findall(r" - ([\d.]+)\n \* (Copyright .*)", (manual_site / "lunr.js").read_text())[0]
    assert f"==== lunr {version} ====\n\n{owner}\n" in (manual_site / "licenses.txt").read_text()


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    """A checkout whose manual has one guide."""
    files = {
        "docs/README.md": "# Manual\n\n## Start\n\n- [A](how-to/guide.md)\n- [B](design/README.md)\n",
        "docs/design/README.md": "# Design\n",
        "docs/how-to/guide.md": "# Guide\n\n",
        "README.md": "# Project\n\nRead [the guide](docs/how-to/guide.md).\n",
        "CHANGELOG.md": "# Changelog\n",
        "SECURITY.md": "# Security policy\n",
        "CONTRIBUTING.md": "# Contributing\n",
        "vswitchctl/pipeline/PIPELINE.md": "# Tables\n\n## 0: classify\n",
        "topologies/ring.yaml": "name: ring\n",
        **dict.fromkeys(("LICENSE", "setup.py", build.ICON), ""),
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    return tmp_path


def built_guide(checkout: Path, text: str) -> str:
    (checkout / "docs/how-to/guide.md").write_text(f"# Guide\n\n{text}\n")
    build.install(checkout)
    return main_text((checkout / build.SITE / "how-to/guide.html").read_text())


@pytest.mark.parametrize(
    "fault",
    [
        "[page](missing.md)",
        "[anchor](../design/README.md#missing)",
        "[own anchor](#missing)",
        "![picture](missing.png)",
        "[example](../../topologies/missing.yaml)",
        "[anchor outside](../../CONTRIBUTING.md#missing)",
        "[code](../../missing.py)",
        "```mermaid\nsequenceDiagram\n```",
        "```mermaid\nflowchart LR\na ==> b\n```",
    ],
)
def test_a_fault_fails_the_build_and_leaves_the_previous_site(checkout: Path, fault: str) -> None:
    built_guide(checkout, "All is well.")
    with pytest.raises(build.BuildError):
        built_guide(checkout, fault)
    assert "All is well." in (checkout / build.SITE / "how-to/guide.html").read_text()


def test_a_page_that_no_index_lists_fails_the_build(checkout: Path, caplog: pytest.LogCaptureFixture) -> None:
    (checkout / "docs/how-to/forgotten.md").write_text("# Forgotten\n")
    with pytest.raises(build.BuildError):
        build.install(checkout)
    assert "how-to/forgotten.md" in caplog.text


def test_links_that_leave_the_manual_lead_to_pages_of_the_site(checkout: Path) -> None:
    html = built_guide(
        checkout,
        "[a](../../topologies/ring.yaml) [b](../../topologies) [c](../../README.md)\n"
        "[d](../../vswitchctl/pipeline/PIPELINE.md#0-classify) [the code](../../setup.py)",
    )
    assert re.findall(r'href="\.\./repository/(.*?)"', html) == [
        *("topologies/ring.yaml.html", "topologies.html", "index.html"),
        "vswitchctl/pipeline/PIPELINE.html#0-classify",
    ]
    assert "the code (<code>setup.py</code>)" in html


def test_a_pipe_in_a_table_loses_its_backslash(checkout: Path) -> None:
    assert "<code>in|out</code>" in built_guide(checkout, "| key |\n| --- |\n| `in\\|out` |")


def test_a_flowchart_becomes_a_picture_with_all_its_arrows(checkout: Path) -> None:
    chart = 'flowchart LR\na["A (file)"] -- "apply" --> b[("Database")] -->|intent| c & d\nc <-- trunk --> d'
    (name,) = re.findall(r'src="(.*?)"', built_guide(checkout, f"```mermaid\n{chart}\n```"))
    picture = (checkout / build.SITE / "how-to" / name).read_text()
    assert set(re.findall(r">([^<]+)</text>", picture)) == {
        *("A (file)", "Database", "c", "d", "apply", "intent", "trunk")
    }
    assert picture.count('class="edge"') == 4


def test_the_site_is_built_again_only_after_a_change(checkout: Path) -> None:
    build.install(checkout)
    witness = checkout / build.SITE / "witness"
    witness.touch()
    build.install(checkout)
    assert witness.exists()
    (checkout / "topologies/ring.yaml").write_text("name: changed\n")
    build.install(checkout)
    assert not witness.exists()
