"""Remove whatever looks like a secret from a text.

This is the second line of defence, for a secret that a user has typed in the wrong place. The first is that
a bundle takes only listed routes, settings and kinds of log lines.
"""

import re
from typing import Any, Final

REMOVED: Final = "[removed]"

_PRIVATE_KEY: Final = re.compile(r"-----BEGIN [A-Z ]*PRIVATE KEY.*?(?:-----END [A-Z ]*-----|\Z)", re.DOTALL)
_URL: Final = re.compile(r"://\S+")
_TOKEN: Final = re.compile(r"vsc_[0-9a-f]{12}_[\w-]+|vswjoin[0-9]+_[\w-]+|Bearer [\w.~+/=-]{16,}")
_NAMED_SECRET: Final = re.compile(
    r"""(password|passwd|passphrase|secret|token)=(?:"[^"]*"|'[^']*'|\S+)""", re.IGNORECASE
)
_LONG_WORD: Final = re.compile(r"[A-Za-z0-9+/_-]{43,}=*")
"""A secret of 256 bits has 43 characters in base64, and 64 in hexadecimal notation."""

_RANDOM: Final = re.compile(r"[A-Za-z0-9+/]{43}=|[0-9a-fA-F]{64}")


def redact(text: str) -> str:
    """Return the text without private keys, tokens, and the credentials and parameters of URLs."""
    text = _PRIVATE_KEY.sub(REMOVED, text)
    text = _URL.sub(_redact_url, text)
    text = _TOKEN.sub(REMOVED, text)
    text = _NAMED_SECRET.sub(rf"\1={REMOVED}", text)
    return _LONG_WORD.sub(_redact_word, text)


def redact_json(value: Any) -> Any:
    """Redact each string of a decoded JSON document."""
    if isinstance(value, str):
        return redact(value)
    if isinstance(value, list):
        return [redact_json(item) for item in value]
    if isinstance(value, dict):
        return {name: redact_json(item) for name, item in value.items()}
    return value


def _redact_url(match: re.Match[str]) -> str:
    location = match[0].removeprefix("://")
    # An unescaped password can contain '?', and a parameter can contain '@'.
    if "@" in location.partition("?")[2]:
        return f"://{REMOVED}"
    if "@" in location:
        location = f"{REMOVED}@{location.rpartition('@')[2]}"
    if "?" in location:
        location = f"{location.partition('?')[0]}?{REMOVED}"
    return f"://{location}"


def _redact_word(match: re.Match[str]) -> str:
    """Remove a long word if it looks random. A long name or path is usually in one case."""
    word = match[0]
    capitals = sum(character.isupper() for character in word)
    is_mixed = len(word) / 10 < capitals and not word.isupper()
    return REMOVED if is_mixed or _RANDOM.search(word) else word
