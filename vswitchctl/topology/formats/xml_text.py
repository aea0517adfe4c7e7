"""Detects the character encoding of an XML file, and decodes the file."""

from __future__ import annotations

import codecs
import re
from typing import Final

from vswitchctl.topology.loading.marked_data import MAX_BYTES, Source, Unreadable, decode, shown

_DECLARATION: Final = re.compile(rb"""\s*<\?xml\s[^>]*?encoding\s*=\s*["']([A-Za-z][\w.-]*)["']""")

_SUPPORTED_ENCODINGS: Final = re.compile(
    r"iso8859-\d+|cp\d+|koi8-\w|mac-\w+|shift_jis|euc_\w+|gb2312|gbk|gb18030|big5(hkscs)?|ascii"
)
"""Matches the Python names of the supported encodings.

The list is restricted because some codecs, such as idna, need quadratic time.
"""


def decode_xml(raw: bytes, source: Source) -> str:
    """Decode the bytes of an XML file. On failure, add an error to `source` and raise Unreadable.

    UTF-8 is tried before the declared encoding, because editors often save as UTF-8 without updating the
    declaration. Text in other encodings is rarely valid UTF-8.
    """
    if len(raw) > MAX_BYTES:
        return decode(raw, source)
    if raw.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return _decode_with_codec(raw, "utf-16", source)
    declared = _DECLARATION.match(raw)
    name = declared.group(1).decode() if declared else "utf-8"
    try:
        return raw.decode("utf-8-sig")
    except UnicodeDecodeError:
        if name.lower() in ("utf-8", "utf8"):
            return decode(raw, source)
    return _decode_with_codec(raw, name, source)


def _decode_with_codec(raw: bytes, name: str, source: Source) -> str:
    try:
        codec = codecs.lookup(name).name
    except LookupError:
        codec = ""
    if codec != "utf-16" and not _SUPPORTED_ENCODINGS.fullmatch(codec):
        source.error(
            1, (), f"the file declares the unsupported encoding {shown(name)}", "save the file as UTF-8"
        )
        raise Unreadable
    if codec == "iso8859-1" and re.search(rb"[\x80-\x9f]", raw):
        # Bytes 0x80 to 0x9f are unprintable in ISO-8859-1, so assume Windows-1252 as browsers do.
        codec = "cp1252"
    try:
        return raw.decode(codec)
    except UnicodeDecodeError as error:
        line = raw.count(b"\n", 0, error.start) + 1
        message = (
            f"byte 0x{raw[error.start]:02x} is not valid in the encoding {name}, which the file declares"
        )
        source.error(line, (), message, "save the file as UTF-8")
        raise Unreadable from error
