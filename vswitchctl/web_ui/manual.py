"""Serve the manual, which scripts/build-manual has built as a site, beside the web UI.

The daemon and `vswitchctl ui` serve the site at `/manual/` without a token. Since it shares its origin with
the web UI, its content security policy has a sandbox without `allow-same-origin`, so that no page can read
the token in the session storage. The policy also forbids inline scripts and all connections.

The site is data of the Python package, because a host may exclude `/usr/share/doc`, which has only a link to
it. pip does not build the site, but copies it from a checkout that has it. Without the site, `/manual/` names
the Markdown file of the requested page.
"""

import re
from functools import lru_cache
from pathlib import Path

from starlette.datastructures import Headers
from starlette.responses import PlainTextResponse, Response

from vswitchctl.web_ui.responses import COMMON_HEADERS, MEDIA_TYPES, PageFile, file_response, load_file

SITE = Path(__file__).parent / "manual_site"
PREFIX = "/manual/"

HEADERS = {
    **COMMON_HEADERS,
    # The manual has the origin of the web UI, which keeps its token in that origin's session storage. A
    # sandbox without `allow-same-origin` moves each page into an origin of its own (HTML, "Sandboxing").
    # The search needs scripts and a form, and opening a link in a new tab counts as a popup.
    "Content-Security-Policy": (
        "sandbox allow-scripts allow-forms allow-popups allow-popups-to-escape-sandbox; default-src 'none';"
        " script-src 'self'; style-src 'self'; img-src 'self'; base-uri 'none'; form-action 'self';"
        " frame-ancestors 'none'"
    ),
}

_FILE_NAME = re.compile(r"(?:\w[\w.-]{0,99}/){0,4}\w[\w.-]{0,99}", re.ASCII)
"""A relative path in which no part begins with a dot, so that it cannot leave the site."""

_CACHED_FILES = 256


def serve_manual(name: str, request: Headers) -> Response:
    """Return the HTTP response for the file `name` of the manual. A folder selects its index.html."""
    if not name or name.endswith("/"):
        name += "index.html"
    if not (SITE / "index.html").is_file():
        return PlainTextResponse(_not_built(name), 503, HEADERS)
    path = SITE / name
    if not (_FILE_NAME.fullmatch(name) and path.suffix in MEDIA_TYPES and path.is_file()):
        return PlainTextResponse(f"The manual has no such page. Its index is at {PREFIX}.\n", 404, HEADERS)
    return file_response(_cached_file(path, path.stat().st_mtime_ns), request, HEADERS)


@lru_cache(_CACHED_FILES)
def _cached_file(path: Path, modified: int) -> PageFile:
    """Load a file once for each time of modification, so that a new build needs no restart."""
    return load_file(path)


def _not_built(name: str) -> str:
    is_page = _FILE_NAME.fullmatch(name) and name.endswith(".html")
    source = name.removesuffix(".html").replace("index", "README") if is_page else "README"
    return (
        "This installation of vswitchctl does not include the manual, because pip does not build it.\n\n"
        f"You can read the same text in the source code of vswitchctl, in the file docs/{source}.md.\n\n"
        "To have the manual here, install the Debian package. Alternatively, run 'scripts/setup' and\n"
        "'scripts/build-manual' in a checkout on Debian, and install that checkout with pip.\n"
    )
