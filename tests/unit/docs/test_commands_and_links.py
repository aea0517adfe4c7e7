"""What the documents tell a reader to type exists, and so does every place they point to."""

import re
import shlex
import tomllib
from typing import Any, NamedTuple

import pytest
import typer.main

from tests.support.documents import (
    DESIGN,
    DOCUMENTS,
    GUIDE,
    MANUAL,
    Block,
    Line,
    anchors,
    blocks,
    commands,
    headings,
    pages,
    prose,
    section,
)
from tests.support.paths import ROOT
from vswitchctl.cli.common.context import Invocation
from vswitchctl.cli.main import app
from vswitchctl.topology.load import load_text


class Link(NamedTuple):
    place: Line
    file: str
    """Relative to the document; empty for the document itself."""
    anchor: str


def links(document: str) -> list[Link]:
    """Those of a document, and its pictures, but for what is on the web."""
    return [
        Link(line, file, anchor)
        for line in prose(document)
        for file, anchor in re.findall(r"\]\(([^)#\s]*)#?([^)\s]*)\)", line.text)
        if "://" not in file
    ]


LINES = commands(*DOCUMENTS)
COMMANDS = [line for line in LINES if shlex.split(line.text, comments=True)[0] == "vswitchctl"]
LINKS = [link for document in DOCUMENTS for link in links(document)]


def place(located: Line | Link) -> str:
    line = located.place if isinstance(located, Link) else located
    return f"{line.document}:{line.number}"


def parse(arguments: list[str]) -> Any:
    """The parsed command, as the command line itself would; nothing of it runs. Raises click's errors."""
    group: Any = typer.main.get_command(app)
    with group.make_context("vswitchctl", arguments, obj=Invocation()) as context:
        name, command, rest = group.resolve_command(context, [*context._protected_args, *context.args])
        return command.make_context(name, rest, parent=context)


def test_the_tour_shows_the_whole_life_of_a_topology() -> None:
    (tour,) = section("A tour")
    shown = {shlex.split(line)[1] for line in tour.splitlines()}
    assert shown >= {"up", "validate", "plan", "apply", "show", "verify", "flows", "graph", "destroy", "down"}


@pytest.mark.parametrize("located", COMMANDS, ids=place)
def test_a_command_in_a_document_is_one(located: Line) -> None:
    words = shlex.split(located.text, comments=True)
    parse(words[1 : words.index(">") if ">" in words else None])  # The shell handles a redirection.


def test_a_command_that_does_not_exist_would_be_noticed() -> None:
    for arguments in (["aply", "FILE"], ["apply", "topologies/ring.py", "--nonsense"], ["apply"]):
        with pytest.raises(typer.BadParameter.__mro__[2]):
            parse(arguments)


@pytest.mark.parametrize("located", LINES, ids=place)
def test_the_files_a_command_names_are_there(located: Line) -> None:
    words = shlex.split(located.text, comments=True)
    files = [word for word in words if re.match(r"(scripts|topologies|tests|vswitchctl|docs)/", word)]
    assert [file for file in files if not (ROOT / file).exists()] == []


@pytest.mark.parametrize("located", LINKS, ids=place)
def test_a_link_leads_somewhere(located: Link) -> None:
    document = ROOT / located.place.document
    target = (document.parent / located.file).resolve() if located.file else document
    assert target.exists(), located.file
    if located.anchor:
        titles = [heading.title for heading in headings(str(target.relative_to(ROOT)))]
        assert located.anchor in anchors(titles)


def test_anchors_are_those_of_github() -> None:
    titles = ["0: classify", "What `doctor` says, and [why](why.md)", "Of ARP/ND_1", *["Limits"] * 3]
    assert anchors(titles) == [
        *("0-classify", "what-doctor-says-and-why", "of-arpnd_1"),
        *("limits", "limits-1", "limits-2"),
    ]


def test_every_page_has_one_title_and_says_first_what_it_is_for() -> None:
    for document in (*GUIDE, *DESIGN):
        first, blank, text, *_ = prose(document)
        titles = [heading.place for heading in headings(document) if heading.level == 1]
        assert titles == [first] and not blank.text, document
        assert re.match(r"[A-Z`]|vswitchctl |libvirt ", text.text), document


def test_the_index_of_the_manual_lists_every_page_once() -> None:
    listed = [f"docs/{link.file}" for link in links("docs/README.md") if link.place.text.startswith("- [")]
    assert sorted(page for page in listed if not page.startswith(("docs/../", "docs/design/"))) == sorted(
        MANUAL
    )


def test_every_page_is_in_a_part_of_the_manual_or_in_the_design() -> None:
    found = {str(path.relative_to(ROOT)) for path in (ROOT / "docs").rglob("*.md")}
    assert found - set(DOCUMENTS) == set()


def test_the_title_of_a_how_to_guide_names_a_task() -> None:
    assert [page for page in pages("how-to") if not headings(page)[0].title.startswith("How to ")] == []


def test_the_pages_that_messages_and_comments_name_exist() -> None:
    folders = ("vswitchctl", "openflow_apps", "scripts", "topologies")
    files = [path for folder in folders for path in (ROOT / folder).rglob("*") if path.is_file()]
    named = {
        (str(path.relative_to(ROOT)), page)
        for path in files
        if {"__pycache__", "static", "node_modules"}.isdisjoint(path.parts)
        if not path.is_relative_to(ROOT / "vswitchctl/web_ui/manual_site")
        for page in re.findall(r"\bdocs/[a-z/-]+\.md", path.read_text())
    }
    assert len(named) > 10
    assert sorted((file, page) for file, page in named if not (ROOT / page).exists()) == []


def test_the_index_of_the_design_has_every_page_by_its_title() -> None:
    rows = [
        line.text.partition(" | ")[0]
        for line in prose("docs/design/README.md")
        if line.text.startswith("| [")
    ]
    titles = {page.rpartition("/")[2]: headings(page)[0].title for page in DESIGN}
    del titles["README.md"]
    assert sorted(rows) == sorted(f"| [{title}]({page})" for page, title in titles.items())


def test_the_layers_of_the_design_are_those_that_are_enforced() -> None:
    contracts = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["importlinter"]["contracts"]
    (layers,) = [one["layers"] for one in contracts if one.get("containers") == ["vswitchctl"]]
    rows = [
        line.text.split(" | ") for line in prose("docs/design/architecture.md") if line.text.count("|") == 3
    ]
    shown = [name for row in rows[2:] for name in re.findall(r"`(\w+)`", row[1])]
    assert shown == [name.strip() for layer in layers for name in layer.split("|")]


@pytest.mark.parametrize("document", DESIGN)
def test_files_that_the_design_names_are_there(document: str) -> None:
    text = "\n".join(line.text for line in prose(document))
    files = re.findall(r"`((?:vswitchctl|openflow_apps|tests|scripts|docs)/[^`\s]*)`", text)
    assert [file for file in files if not (ROOT / file).exists()] == []


@pytest.mark.parametrize(
    "example", blocks("yaml", "README.md", *pages("tutorials")), ids=lambda example: place(example.lines[0])
)
def test_yaml_in_the_readme_and_the_tutorials_is_a_complete_file_without_warnings(example: Block) -> None:
    document = load_text(example.text, "yaml")
    assert document.findings == ()
    assert document.require().nodes


def options(command: Any) -> list[str]:
    names = [name for one in command.params for name in one.opts if name.startswith("-")]
    below = command.list_commands(None) if hasattr(command, "list_commands") else []
    return names + [option for name in below for option in options(command.get_command(None, name))]


def test_options_are_called_as_their_parameters_are() -> None:
    """Typer before 0.28 takes the metavar of an option without a name of its own for its name."""
    names = options(typer.main.get_command(app))
    assert len(names) > 100
    assert [name for name in names if name != name.lower()] == []


def test_directories_of_the_code_map_are_there() -> None:
    rows = re.findall(r"^\| `([^`]+)` \|", (ROOT / "CONTRIBUTING.md").read_text(), re.MULTILINE)
    assert len(rows) > 10
    assert [row for row in rows if not (ROOT / row).exists()] == []


def test_no_package_of_the_code_is_missing_from_the_code_map() -> None:
    text = (ROOT / "CONTRIBUTING.md").read_text()
    packages = [path.parent for path in (ROOT / "vswitchctl").glob("*/__init__.py")]
    assert [path.name for path in packages if f"`vswitchctl/{path.name}/`" not in text] == []
