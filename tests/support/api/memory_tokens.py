"""Where tokens are kept while a test is about HTTP; the intent database keeps them in tests/dataplane."""

from collections.abc import Callable

from vswitchctl.errors import Conflict, NotFound
from vswitchctl.model.views.tokens import StoredToken, Tokens


class MemoryTokens:
    """A `pki.tokens.TokenStore`."""

    def __init__(self) -> None:
        self._tokens: dict[str, StoredToken] = {}
        self._changed: Callable[[], None] = lambda: None

    def tokens(self) -> Tokens:
        return self._tokens

    def watch_tokens(self, changed: Callable[[], None]) -> None:
        self._changed = changed

    def add_token(self, token: StoredToken) -> None:
        if token.name in {other.name for other in self._tokens.values()}:
            raise Conflict(f"there is a token '{token.name}' already", "revoke it, or choose another name")
        self._tokens = {**self._tokens, token.id: token}
        self._changed()

    def remove_token(self, token_id: str) -> None:
        if token_id not in self._tokens:
            raise NotFound(f"there is no token '{token_id}'")
        self._tokens = {key: token for key, token in self._tokens.items() if key != token_id}
        self._changed()
