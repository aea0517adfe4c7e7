"""A topology gives the same result in every encoding that its format allows."""

from pathlib import Path

import pytest

from vswitchctl.api.topology_parsing import FileParser
from vswitchctl.cli.common.topology_argument import name_in_file
from vswitchctl.topology import dump_graphml, dump_json, load, load_text
from vswitchctl.topology.loading.marked_data import to_utf8

TEXT = "name: site\ndescription: Köln\nnodes:\n  br0: {kind: bridge}\n"
TOPOLOGY = load_text(TEXT).require()

# Windows PowerShell's `>` writes UTF-16 in little-endian order, with a byte order mark and CRLF.
ENCODINGS = ["utf-8", "utf-8-sig", "utf-16", "utf-16-be"]


def saved(text: str, encoding: str) -> bytes:
    return text.replace("\n", "\r\n").encode(encoding)


@pytest.mark.parametrize("encoding", ENCODINGS)
@pytest.mark.parametrize("has_suffix", [True, False])
@pytest.mark.parametrize("suffix", [".yaml", ".json", ".graphml"])
def test_a_file_loads_in_each_encoding(tmp_path: Path, suffix: str, has_suffix: bool, encoding: str) -> None:
    graphml = dump_graphml(TOPOLOGY)
    text = {".yaml": TEXT, ".json": dump_json(TOPOLOGY), ".graphml": graphml}[suffix]
    path = tmp_path / f"site{suffix if has_suffix else ''}"
    path.write_bytes(saved(text, encoding))
    assert load(path).require() == TOPOLOGY
    assert name_in_file(path) == "site"


@pytest.mark.parametrize("encoding", ENCODINGS)
def test_the_daemon_reads_each_encoding_and_stores_utf_8(encoding: str) -> None:
    document, _ = FileParser()(saved(TEXT, encoding), "site.yaml", lambda _: None)
    assert document.topology == TOPOLOGY
    assert document.sources["nodes/br0"] == "site.yaml:4"
    assert to_utf8(saved(TEXT, encoding)).decode("utf-8-sig") == TEXT.replace("\n", "\r\n")


@pytest.mark.parametrize(
    ("content", "error"),
    [
        (saved(TEXT, "cp1252"), ":2: error: byte 0xf6 is not valid UTF-8; save the file as UTF-8"),
        (saved(TEXT, "utf-16")[:-1], "is not valid UTF-16-LE; save the file as UTF-8"),
    ],
)
def test_an_unreadable_file_gets_an_error_about_its_encoding(
    tmp_path: Path, content: bytes, error: str
) -> None:
    path = tmp_path / "site.yaml"
    path.write_bytes(content)
    assert error in str(load(path).errors[0])
