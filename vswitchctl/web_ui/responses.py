"""Build the HTTP responses for the static files of the web UI and of the manual."""

import gzip
import hashlib
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from starlette.datastructures import Headers
from starlette.responses import Response

MEDIA_TYPES = {
    ".css": "text/css",
    ".gml": "text/plain",
    ".html": "text/html",
    ".js": "text/javascript",
    ".json": "application/json",
    ".png": "image/png",
    ".svg": "image/svg+xml",
    ".txt": "text/plain",
    ".woff2": "font/woff2",
    ".yaml": "text/plain",
    ".yml": "text/plain",
}

COMMON_HEADERS = {
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "no-referrer",
    "Cache-Control": "no-cache",
    "Vary": "Accept-Encoding",
}


class PageFile(NamedTuple):
    """A static file, in both uncompressed and gzip-compressed form."""

    plain: bytes
    packed: bytes
    media_type: str
    etag: str


def load_file(path: Path) -> PageFile:
    plain = path.read_bytes()
    packed = gzip.compress(plain, compresslevel=6, mtime=0)
    short_digest = hashlib.sha256(plain).hexdigest()[:16]
    return PageFile(plain, packed, media_type=MEDIA_TYPES[path.suffix], etag=f'"{short_digest}"')


def file_response(file: PageFile, request: Headers, headers: Mapping[str, str]) -> Response:
    """Send a file, compressed if the client accepts that, or confirm that the client's copy is current."""
    headers = {**headers, "ETag": file.etag}
    if request.get("if-none-match") == file.etag:
        return Response(status_code=304, headers=headers)
    if "gzip" in request.get("accept-encoding", ""):
        return Response(
            file.packed, headers={**headers, "Content-Encoding": "gzip"}, media_type=file.media_type
        )
    return Response(file.plain, headers=headers, media_type=file.media_type)
