"""Serve the HTML, CSS and JavaScript files of the web UI, and route the requests for the manual.

The files need no authentication, because they contain no user data. The web UI's API requests are
authenticated like all other API requests.
"""

from functools import cache

from starlette.datastructures import Headers
from starlette.responses import PlainTextResponse, RedirectResponse, Response
from starlette.types import ASGIApp, Receive, Scope, Send

from vswitchctl.web_ui import manual
from vswitchctl.web_ui.bundle import CHECKSUM_NAME, NODE_REMEDY, STATIC_DIRECTORY
from vswitchctl.web_ui.responses import COMMON_HEADERS, MEDIA_TYPES, PageFile, file_response, load_file

STATIC = STATIC_DIRECTORY
PREFIX = "/ui/"

HEADERS = {
    **COMMON_HEADERS,
    # Prevent cross-site scripting by allowing only the web UI's own scripts and styles.
    "Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; font-src 'self';"
    " img-src 'self' data:; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
}

MISSING_FILES = "the files of the web UI are missing, because npm could not build them during installation"
BUILD_REMEDY = f"{NODE_REMEDY}, and then run 'vswitchctl ui --build'"
NOT_BUILT = (
    f"The web UI is not available: {MISSING_FILES}. To fix this problem, log in to the daemon's host and "
    f"{BUILD_REMEDY}.\n"
)


@cache
def page_files() -> dict[str, PageFile]:
    """Return the files of the web UI, keyed by their path below `/ui/`.

    The files are cached in memory, so that an upgrade on disk does not change the web UI of a running daemon.
    """
    if not (STATIC / CHECKSUM_NAME).is_file():
        return {}
    return {
        str(path.relative_to(STATIC)): load_file(path)
        for path in sorted(STATIC.rglob("*"))
        if path.suffix in MEDIA_TYPES and path.is_file()
    }


def is_built() -> bool:
    """Check whether the web UI is built. A build that ends after the daemon has started counts too."""
    if not page_files():
        page_files.cache_clear()
    return bool(page_files())


class Page:
    """ASGI middleware that serves the web UI and the manual, and passes all other requests to the app."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http" or scope["method"] not in ("GET", "HEAD"):
            await self._app(scope, receive, send)
        elif scope["path"] in ("/", PREFIX.rstrip("/")):
            await RedirectResponse(PREFIX)(scope, receive, send)
        elif scope["path"].startswith(PREFIX):
            await serve_file(scope["path"].removeprefix(PREFIX), Headers(scope=scope))(scope, receive, send)
        elif scope["path"] == manual.PREFIX.rstrip("/"):
            await RedirectResponse(manual.PREFIX)(scope, receive, send)
        elif scope["path"].startswith(manual.PREFIX):
            name = scope["path"].removeprefix(manual.PREFIX)
            await manual.serve_manual(name, Headers(scope=scope))(scope, receive, send)
        else:
            await self._app(scope, receive, send)


def serve_file(name: str, request: Headers) -> Response:
    """Return the HTTP response for the static file `name`. An empty name selects index.html."""
    if not is_built():
        return PlainTextResponse(NOT_BUILT, 503, HEADERS)
    file = page_files().get(name or "index.html")
    if file is None:
        return PlainTextResponse("The web UI has no file with this name.\n", 404, HEADERS)
    return file_response(file, request, HEADERS)
