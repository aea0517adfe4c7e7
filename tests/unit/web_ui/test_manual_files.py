"""The daemon and `vswitchctl ui` serve the files of the manual without a token, and no other files."""

import asyncio
import os
from pathlib import Path

import httpx
import pytest

from tests.support.api.served_tls import ServedTls
from vswitchctl.web_ui import manual
from vswitchctl.web_ui.local import local_page


def relayed(path: str) -> httpx.Response:
    """Request a path from the server of `vswitchctl ui` and `vswitchctl lab ui`, without its key."""

    async def request() -> httpx.Response:
        page = httpx.ASGITransport(local_page(httpx.AsyncClient(), "k3y"))
        async with httpx.AsyncClient(transport=page, base_url="http://127.0.0.1") as browser:
            return await browser.get(path, follow_redirects=True)

    return asyncio.run(request())


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A site that has only an index."""
    directory = tmp_path / "site"
    directory.mkdir()
    (directory / "index.html").write_text("the index")
    monkeypatch.setattr(manual, "SITE", directory)
    return directory


@pytest.mark.ci  # It is too slow for the quick tier.
def test_the_daemon_serves_every_built_file_in_a_sandbox(api: ServedTls, manual_site: Path) -> None:
    files = [path for path in manual_site.rglob("*") if path.is_file() and path.suffix != ".sha256"]
    assert manual_site / "how-to/install.html" in files
    with api.client(None) as http:
        for file in files:
            reply = http.get(f"{api.url}/manual/{file.relative_to(manual_site)}")
            assert reply.content == file.read_bytes(), file
            policy = reply.headers["content-security-policy"]
            assert policy.startswith("sandbox ") and "allow-same-origin" not in policy


@pytest.mark.parametrize("path", ["/manual", "/manual/", "/manual/index.html"])
def test_the_relay_serves_the_index(site: Path, path: str) -> None:
    assert relayed(path).text == "the index"


@pytest.mark.parametrize(
    "name",
    ["missing.html", "%2e%2e/outside.txt", "{outside}", "index.html/", "a%00.html", f"{'a' * 300}.html"],
)
def test_any_other_name_leads_to_the_index(site: Path, name: str) -> None:
    outside = site.parent / "outside.txt"
    outside.write_text("not a part of the site")
    reply = relayed(f"/manual/{name.format(outside=outside)}")
    assert reply.status_code == 404 and "/manual/" in reply.text


def test_a_new_build_is_served_without_a_restart(site: Path) -> None:
    assert relayed("/manual/").text == "the index"
    (site / "index.html").write_text("a new index")
    os.utime(site / "index.html", (1, 1))
    assert relayed("/manual/").text == "a new index"


@pytest.mark.parametrize(
    ("name", "source"), [("how-to/set-up-nat.html", "docs/how-to/set-up-nat.md"), ("", "docs/README.md")]
)
def test_an_installation_without_the_site_says_where_the_page_is(site: Path, name: str, source: str) -> None:
    (site / "index.html").unlink()
    reply = relayed(f"/manual/{name}")
    assert reply.status_code == 503
    assert source in reply.text and "scripts/build-manual" in reply.text
