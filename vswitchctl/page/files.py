"""Serve the HTML, CSS and JavaScript files of the web UI.

The files need no authentication, because they contain no user data. The web UI's API requests are
authenticated like all other API requests.
"""

from __future__ import annotations

import gzip
import hashlib
from functools import cache
from pathlib import Path
from typing import NamedTuple

from starlette.datastructures import Headers
from starlette.responses import PlainTextResponse, RedirectResponse, Response
from starlette.types import ASGIApp, Receive, Scope, Send

from vswitchctl.page.graph_library import SCRIPT_NAME

STATIC = Path(__file__).with_name("static")
PREFIX = "/ui/"

MEDIA_TYPES = {
    ".css": "text/css",
    ".html": "text/html",
    ".js": "text/javascript",
    ".svg": "image/svg+xml",
}

HEADERS = {
    # Prevent cross-site scripting by allowing only the web UI's own scripts and styles.
    "Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self';"
    " img-src 'self' data:; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "no-referrer",
    "Cache-Control": "no-cache",
    "Vary": "Accept-Encoding",
}

MISSING_LIBRARY = (
    "the graph library of the web UI is missing, because npm could not download the library during "
    "installation"
)
BUILD_REMEDY = "install npm, for example with 'sudo apt install npm', and then run 'vswitchctl ui --build'"
NOT_BUILT = (
    f"The web UI is not available: {MISSING_LIBRARY}. To fix this problem, log in to the daemon's host and "
    f"{BUILD_REMEDY}.\n"
)


class PageFile(NamedTuple):
    """A static file of the web UI, in both uncompressed and gzip-compressed form."""

    plain: bytes
    packed: bytes
    media_type: str
    etag: str


@cache
def page_files() -> dict[str, PageFile]:
    """Return the files of the web UI, keyed by their path below `/ui/`.

    The files are cached in memory, so that an upgrade on disk does not change the web UI of a running daemon.
    """
    return {
        str(path.relative_to(STATIC)): _load_file(path)
        for path in sorted(STATIC.rglob("*"))
        if path.suffix in MEDIA_TYPES and path.is_file()
    }


def is_built() -> bool:
    """Check whether the web UI's graph library, Cytoscape.js, is installed.

    If the library was installed after the daemon started, reload the cached files of the web UI.
    """
    name = f"vendor/{SCRIPT_NAME}"
    if name not in page_files() and (STATIC / name).is_file():
        page_files.cache_clear()
    return name in page_files()


def _load_file(path: Path) -> PageFile:
    plain = path.read_bytes()
    packed = gzip.compress(plain, mtime=0)
    return PageFile(plain, packed, MEDIA_TYPES[path.suffix], f'"{hashlib.sha256(plain).hexdigest()[:16]}"')


class Page:
    """ASGI middleware that serves the web UI's files and passes all other requests to the app."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http" or scope["method"] not in ("GET", "HEAD"):
            await self._app(scope, receive, send)
        elif scope["path"] in ("/", PREFIX.rstrip("/")):
            await RedirectResponse(PREFIX)(scope, receive, send)
        elif scope["path"].startswith(PREFIX):
            await serve_file(scope["path"].removeprefix(PREFIX), Headers(scope=scope))(scope, receive, send)
        else:
            await self._app(scope, receive, send)


def serve_file(name: str, request: Headers) -> Response:
    """Return the HTTP response for the static file `name`. An empty name selects index.html."""
    if not is_built():
        return PlainTextResponse(NOT_BUILT, 503, HEADERS)
    file = page_files().get(name or "index.html")
    if file is None:
        return PlainTextResponse("The web UI has no file with this name.\n", 404, HEADERS)
    headers = {**HEADERS, "ETag": file.etag}
    if request.get("if-none-match") == file.etag:
        return Response(status_code=304, headers=headers)
    if "gzip" in request.get("accept-encoding", ""):
        return Response(
            file.packed, headers={**headers, "Content-Encoding": "gzip"}, media_type=file.media_type
        )
    return Response(file.plain, headers=headers, media_type=file.media_type)
