"""Files of the web page are for all, its data for callers with a token or the link's key."""

import asyncio
from collections.abc import Callable, Iterator

import httpx
import pytest

from tests.support.api.served_api import served_api
from tests.support.api.served_tls import served_tls
from vswitchctl.web_ui import files
from vswitchctl.web_ui.bundle import CHECKSUM_NAME
from vswitchctl.web_ui.files import STATIC
from vswitchctl.web_ui.local import local_page


def test_files_need_no_token_and_data_does() -> None:
    with served_tls() as api:
        origin = httpx.URL(str(api.client(None).base_url)).join("/")
        with api.client(None) as http:
            page = http.get(origin.join("/ui/"))
            assert page.status_code == 200
            assert page.text == (STATIC / "index.html").read_text()
            assert "script-src 'self'" in page.headers["content-security-policy"]
            assert http.get(origin).headers["location"] == "/ui/"
            assert http.get(origin.join("/ui/../files.py")).status_code in (401, 404)
            assert http.get(origin.join("/ui/files.py")).status_code == 404
            again = http.get(origin.join("/ui/"), headers={"If-None-Match": page.headers["etag"]})
            assert again.status_code == 304
            assert http.get(origin.join("/api/v1/map")).status_code == 401


def test_every_built_file_is_served() -> None:
    built_names = {path.name for path in STATIC.iterdir()} - {CHECKSUM_NAME}
    assert set(files.page_files()) == built_names >= {"index.html", "main.css", "main.js", "icon.svg"}


Get = Callable[..., httpx.Response]


@pytest.fixture
def get() -> Iterator[Get]:
    """Asks the page of `vswitchctl ui`, before a daemon at a unix socket."""

    async def ask(socket: str, path: str, key: str) -> httpx.Response:
        transport = httpx.AsyncHTTPTransport(uds=socket)
        async with httpx.AsyncClient(transport=transport, base_url="http://vswitchctl") as daemon:
            page = httpx.ASGITransport(local_page(daemon, "k3y"))
            async with httpx.AsyncClient(transport=page, base_url="http://127.0.0.1") as browser:
                return await browser.get(path, headers={"Authorization": key} if key else {})

    with served_api() as api:
        yield lambda path, key="": asyncio.run(ask(str(api.socket), path, key))


def test_the_relay_answers_only_with_the_key_of_its_link(get: Get) -> None:
    assert get("/ui/").status_code == 200
    for key in ("", "Bearer other", "Basic k3y"):
        assert get("/api/v1/topologies", key).status_code == 401
    assert get("/api/v1/topologies", "Bearer k3y").json() == []
    assert get("/api/v1/topologies/none", "Bearer k3y").json()["status"] == 404
    assert get("/metrics", "Bearer k3y").status_code == 404


def test_the_link_that_a_browser_is_started_with_works_once() -> None:
    async def ask() -> list[httpx.Response]:
        page = httpx.ASGITransport(local_page(httpx.AsyncClient(), "k3y", "c0de"))
        async with httpx.AsyncClient(transport=page, base_url="http://127.0.0.1") as browser:
            return [await browser.get(path) for path in ("/open/", "/open/other", "/open/c0de", "/open/c0de")]

    *wrong, first, again = asyncio.run(ask())
    assert (first.status_code, first.headers["location"]) == (303, "/ui/#key=k3y")
    assert {answer.status_code for answer in (*wrong, again)} == {401}


def test_a_checkout_without_the_page_says_how_it_is_built(get: Get, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(files, "is_built", lambda: False)
    answer = get("/ui/")
    assert answer.status_code == 503
    assert "vswitchctl ui --build" in answer.text
