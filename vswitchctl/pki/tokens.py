"""API tokens: create, authenticate and revoke them. Only the hash of a secret is stored.

The hash is plain SHA-256. A slow one (scrypt, Argon2) protects passwords, which can be guessed; the secrets
here are 256 random bits, beyond any brute force, however fast the hash. A fast hash also makes it cheap to
authenticate every request.
"""

from __future__ import annotations

import hmac
import secrets
import time
from collections.abc import Callable
from datetime import UTC, datetime
from hashlib import sha256
from typing import Protocol

from vswitchctl.errors import NotFound
from vswitchctl.model.views import tokens as access
from vswitchctl.model.views.tokens import Caller, CreatedToken, NewToken, StoredToken, TokenView, tenant_name
from vswitchctl.topology.nearest import one_of

PREFIX = "vsc_"
"""Prefix of every token, by which secret scanners of repositories and logs recognize one."""

ID_BYTES = 6
SECRET_BYTES = 32
"""256 bits."""

_NO_DIGEST = "0" * 64


class TokenStore(Protocol):
    """Storage of tokens. `tokens` never blocks, and has each change once the call that made it returned."""

    def tokens(self) -> access.Tokens: ...

    def watch_tokens(self, changed: Callable[[], None]) -> None: ...

    def add_token(self, token: StoredToken) -> None: ...

    def remove_token(self, token_id: str) -> None: ...


class TokenService:
    """Looks up, creates and revokes tokens. Thread-safe. clock: seconds since 1970."""

    def __init__(self, store: TokenStore, clock: Callable[[], float] = time.time) -> None:
        self._store = store
        self._clock = clock
        self._used: dict[str, int] = {}

    def watch(self, changed: Callable[[], None]) -> None:
        """Subscribe to changes: `changed` is called, from any thread, after tokens have changed."""
        self._store.watch_tokens(changed)

    def known(self, text: str) -> Caller | None:
        """Authenticate a token; None if it is unknown, revoked or expired. Raises Unreachable."""
        tokens = self._store.tokens()
        name, _, secret = text.removeprefix(PREFIX).partition("_")
        token = tokens.get(name) if text.startswith(PREFIX) else None
        # Compared even for an unknown id, so that the time taken does not reveal which ids exist.
        same = hmac.compare_digest(_digest(secret), token.digest if token is not None else _NO_DIGEST)
        now = self._clock()
        if token is None or not same or _expired(token, now):
            return None
        self._used[token.id] = int(now)
        tenant = tenant_name(token.tenant) if token.tenant else None
        return Caller(f"token {token.name}", token.role, token.id, tenant, token.expires)

    def valid(self, token_id: str) -> bool:
        """Whether a token that was authenticated is still valid."""
        token = self._store.tokens().get(token_id)
        return token is not None and not _expired(token, self._clock())

    def tokens(self) -> tuple[TokenView, ...]:
        """All tokens, sorted by name."""
        return tuple(
            TokenView(**self._shown(token))
            for token in sorted(self._store.tokens().values(), key=lambda token: (token.name, token.id))
        )

    def create(self, wanted: NewToken) -> CreatedToken:
        """Create a token. Raises Conflict where the name is taken, Unreachable, ApplyError."""
        token_id, secret = secrets.token_hex(ID_BYTES), secrets.token_urlsafe(SECRET_BYTES)
        now = int(self._clock())
        token = StoredToken(
            token_id,
            wanted.name or token_id,
            wanted.role,
            _digest(secret),
            now,
            None if wanted.lifetime is None else now + wanted.lifetime,
            wanted.tenant or "",
        )
        self._store.add_token(token)
        return CreatedToken(**self._shown(token), secret=f"{PREFIX}{token_id}_{secret}")

    def revoke(self, name: str) -> None:
        """Revoke a token by id or name. Raises NotFound, Unreachable, ApplyError."""
        tokens = self._store.tokens()
        found = tokens.get(name) or next((token for token in tokens.values() if token.name == name), None)
        if found is None:
            names = sorted(token.name for token in tokens.values())
            raise NotFound(f"token '{name}' does not exist", one_of(name, names, "the tokens are:"))
        self._store.remove_token(found.id)
        self._used.pop(found.id, None)

    def _shown(self, token: StoredToken) -> dict[str, object]:
        used = self._used.get(token.id)
        return {
            "id": token.id,
            "name": token.name,
            "role": token.role,
            "tenant": token.tenant,
            "created": _date(token.created),
            "expires": None if token.expires is None else _date(token.expires),
            "expired": _expired(token, self._clock()),
            "last_used": None if used is None else _date(used),
        }


def _digest(secret: str) -> str:
    return sha256(secret.encode("utf-8", "surrogateescape")).hexdigest()


def _expired(token: StoredToken, now: float) -> bool:
    return token.expires is not None and token.expires <= now


def _date(seconds: int) -> datetime:
    return datetime.fromtimestamp(seconds, UTC)
