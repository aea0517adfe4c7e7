"""Decodes an XML file by its encoding."""

from __future__ import annotations

import codecs
import re
from typing import Final

from vswitchctl.topology.loading.marked_data import MAX_BYTES, Source, Unreadable, decode, shown

_DECLARATION: Final = re.compile(rb"""\s*<\?xml\s[^>]*?encoding\s*=\s*["']([A-Za-z][\w.-]*)["']""")

_READ: Final = re.compile(
    r"iso8859-\d+|cp\d+|koi8-\w|mac-\w+|shift_jis|euc_\w+|gb2312|gbk|gb18030|big5(hkscs)?|ascii"
)
"""Encodings, by their names in Python. Some others take quadratic time (idna)."""


def decode_xml(raw: bytes, source: Source) -> str:
    """The text. Raises Unreadable, with a finding, where its encoding is unknown or wrong.

    Valid UTF-8 is read as such whatever it declares: text of another encoding hardly ever is valid, and
    editors save as UTF-8 without changing the declaration.
    """
    if len(raw) > MAX_BYTES:
        return decode(raw, source)
    if raw.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return _decoded(raw, "utf-16", source)
    declared = _DECLARATION.match(raw)
    name = declared.group(1).decode() if declared else "utf-8"
    try:
        return raw.decode("utf-8-sig")
    except UnicodeDecodeError:
        if name.lower() in ("utf-8", "utf8"):
            return decode(raw, source)
    return _decoded(raw, name, source)


def _decoded(raw: bytes, name: str, source: Source) -> str:
    try:
        codec = codecs.lookup(name).name
    except LookupError:
        codec = ""
    if codec != "utf-16" and not _READ.fullmatch(codec):
        source.error(
            1, (), f"the file declares the unsupported encoding {shown(name)}", "save the file as UTF-8"
        )
        raise Unreadable
    if codec == "iso8859-1" and re.search(rb"[\x80-\x9f]", raw):
        codec = "cp1252"  # Control characters there: browsers take it for Windows' code page, too.
    try:
        return raw.decode(codec)
    except UnicodeDecodeError as error:
        line = raw.count(b"\n", 0, error.start) + 1
        message = (
            f"byte 0x{raw[error.start]:02x} is not valid in the encoding {name}, which the file declares"
        )
        source.error(line, (), message, "save the file as UTF-8")
        raise Unreadable from error
