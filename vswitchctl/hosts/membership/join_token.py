"""Encode and decode the token that `cluster invite` prints and `cluster join` reads."""

import base64
import hashlib
import json
from typing import Annotated, Final, NamedTuple

from pydantic import Field, IPvAnyAddress, TypeAdapter

from vswitchctl.errors import UserError
from vswitchctl.model.document.value_types import Name

PREFIX: Final = "vswjoin1_"

_Services = Annotated[list[tuple[IPvAnyAddress, Annotated[int, Field(ge=1, le=65535)]]], Field(min_length=1)]


class JoinToken(NamedTuple):
    """An invitation for one host.

    `fingerprint` is the SHA-256 digest of the member CA. `services` lists the members' addresses and ports.
    """

    host: str
    secret: str
    fingerprint: str
    services: tuple[tuple[str, int], ...]

    def encode(self) -> str:
        content = json.dumps(self, separators=(",", ":")).encode()
        return PREFIX + base64.urlsafe_b64encode(content).decode().rstrip("=")


def decode_token(text: str) -> JoinToken:
    """Parse a token. Raises UserError."""
    try:
        content = base64.urlsafe_b64decode(text.strip().removeprefix(PREFIX) + "==")
        fields = TypeAdapter(tuple[Name, str, str, _Services]).validate_json(content)
    except ValueError:
        raise UserError(
            "the token is incomplete or is not a join token",
            f"copy the whole line that 'vswitchctl cluster invite' printed, which begins with {PREFIX}",
        ) from None
    host, secret, fingerprint, services = fields
    return JoinToken(host, secret, fingerprint, tuple((str(ip), port) for ip, port in services))


def digest(secret: str) -> str:
    return hashlib.sha256(secret.encode()).hexdigest()
