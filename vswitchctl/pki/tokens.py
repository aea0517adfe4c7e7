"""Create, authenticate and revoke API tokens. Only the hash of a token's secret is stored.

The hash is plain SHA-256. Slow hashes such as scrypt and Argon2 protect passwords, which can be guessed. A
token's secret has 256 random bits, so brute force is infeasible even with a fast hash. A fast hash also makes
it cheap to authenticate every request.
"""

import hmac
import secrets
import time
from collections.abc import Callable
from datetime import UTC, datetime
from hashlib import sha256
from typing import Any, Protocol

from vswitchctl.errors import NotFound
from vswitchctl.model.views import tokens as access
from vswitchctl.model.views.tokens import Caller, CreatedToken, NewToken, StoredToken, TokenView, tenant_name
from vswitchctl.topology.similar_names import suggest_name

PREFIX = "vsc_"
"""Every token starts with this prefix, so that secret scanners find tokens in repositories and logs."""

ID_BYTES = 6
SECRET_BYTES = 32
"""A token's secret has 256 random bits."""

_NO_DIGEST = "0" * 64


class TokenStore(Protocol):
    """The storage interface for API tokens.

    Reading the tokens never blocks. Changes are visible as soon as `add_token` or `remove_token` returns.
    """

    def tokens(self) -> access.Tokens: ...

    def watch_tokens(self, changed: Callable[[], None]) -> None: ...

    def add_token(self, token: StoredToken) -> None: ...

    def remove_token(self, token_id: str) -> None: ...


class TokenService:
    """A thread-safe service that authenticates, creates and revokes API tokens.

    `clock` returns the Unix time in seconds.
    """

    def __init__(self, store: TokenStore, clock: Callable[[], float] = time.time) -> None:
        self._store = store
        self._clock = clock
        self._last_used: dict[str, int] = {}

    def watch(self, changed: Callable[[], None]) -> None:
        """Register a callback that runs after the tokens change. The callback may run in any thread."""
        self._store.watch_tokens(changed)

    def known(self, text: str) -> Caller | None:
        """Authenticate a token and return the caller that it identifies.

        Returns None if the token is unknown, revoked or expired. Raises Unreachable.
        """
        tokens = self._store.tokens()
        token_id, _, secret = text.removeprefix(PREFIX).partition("_")
        token = tokens.get(token_id) if text.startswith(PREFIX) else None
        # Compare the digests even for an unknown token ID, so that timing does not reveal which IDs exist.
        matches = hmac.compare_digest(_digest(secret), token.digest if token is not None else _NO_DIGEST)
        now = self._clock()
        if token is None or not matches or _is_expired(token, now):
            return None
        self._last_used[token.id] = int(now)
        tenant = tenant_name(token.tenant) if token.tenant else None
        return Caller(f"token {token.name}", token.role, token=token.id, tenant=tenant, expires=token.expires)

    def valid(self, token_id: str) -> bool:
        """Check that a previously authenticated token has not expired or been revoked."""
        token = self._store.tokens().get(token_id)
        return token is not None and not _is_expired(token, self._clock())

    def tokens(self) -> tuple[TokenView, ...]:
        """Return all tokens, sorted by name."""
        return tuple(
            TokenView(**self._view_fields(token))
            for token in sorted(self._store.tokens().values(), key=lambda token: (token.name, token.id))
        )

    def create(self, wanted: NewToken) -> CreatedToken:
        """Create an API token and return it with its secret.

        Raises Conflict if the name is already in use. Also raises Unreachable or ApplyError.
        """
        token_id = secrets.token_hex(ID_BYTES)
        secret = secrets.token_urlsafe(SECRET_BYTES)
        now = int(self._clock())
        token = StoredToken(
            id=token_id,
            name=wanted.name or token_id,
            role=wanted.role,
            digest=_digest(secret),
            created=now,
            expires=None if wanted.lifetime is None else now + wanted.lifetime,
            tenant=wanted.tenant or "",
        )
        self._store.add_token(token)
        return CreatedToken(**self._view_fields(token), secret=f"{PREFIX}{token_id}_{secret}")

    def revoke(self, name: str) -> None:
        """Revoke a token by ID or name. Raises NotFound, Unreachable or ApplyError."""
        tokens = self._store.tokens()
        match = tokens.get(name)  # An ID takes precedence over a name.
        if match is None:
            match = next((token for token in tokens.values() if token.name == name), None)
        if match is None:
            names = sorted(token.name for token in tokens.values())
            raise NotFound(f"token '{name}' does not exist", suggest_name(name, names, "the tokens are:"))
        self._store.remove_token(match.id)
        self._last_used.pop(match.id, None)

    def _view_fields(self, token: StoredToken) -> dict[str, Any]:
        used = self._last_used.get(token.id)
        return {
            "id": token.id,
            "name": token.name,
            "role": token.role,
            "tenant": token.tenant,
            "created": _date(token.created),
            "expires": None if token.expires is None else _date(token.expires),
            "expired": _is_expired(token, self._clock()),
            "last_used": None if used is None else _date(used),
        }


def _digest(secret: str) -> str:
    return sha256(secret.encode("utf-8", "surrogateescape")).hexdigest()


def _is_expired(token: StoredToken, now: float) -> bool:
    return token.expires is not None and token.expires <= now


def _date(seconds: int) -> datetime:
    return datetime.fromtimestamp(seconds, UTC)
