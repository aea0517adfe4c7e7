"""Keep a small piece of state in a JSON file, so that it outlasts the process that wrote it."""

import json
import logging
from collections.abc import Callable
from functools import cache, partial
from pathlib import Path
from typing import Any

lazy from pydantic import TypeAdapter

from vswitchctl import durable
from vswitchctl.drivers.full_disk import RetriedWrite
from vswitchctl.pki.private_file import write_private

LOG = logging.getLogger(__name__)


class SavedModel[Model]:
    """A private file that is replaced atomically, and that exists only while its content is not empty.

    `model` is any type that pydantic can validate, and `consequence` says what is lost without the file.
    A damaged file is logged and counts as missing, so never keep a private key in one.

    `read` and `save` only log an error of the disk. If the caller must not continue after such an error, it
    uses `load` and `store` instead.
    """

    def __init__(self, path: Path, model: Callable[..., Model], consequence: str) -> None:
        self.path = path
        self._model = model
        self._consequence = consequence
        self._retried_write = RetriedWrite(path, consequence)
        self._saved: bytes | None = None

    def load(self) -> Model | None:
        """Return the content, or None if the file is missing or damaged. Raises OSError."""
        try:
            return self._decode(self.path.read_bytes())
        except FileNotFoundError:
            return None
        except ValueError, TypeError:
            _warn_once(self.path, self._consequence, "the file is damaged")
            return None

    def read(self) -> Model | None:
        """Return the content, or None if the file is missing, damaged or unreadable."""
        try:
            return self.load()
        except OSError as error:
            _warn_once(self.path, self._consequence, str(error))
            return None

    def store(self, content: Model | None) -> None:
        """Write the content now. Raises OSError."""
        self._write(self._encode(content) if content else b"")

    def save(self, content: Model | None) -> None:
        """Write the content if it differs from the last call's, and catch up after a full disk."""
        data = self._encode(content) if content else b""
        if data != self._saved:
            self._saved = data
            self._retried_write(partial(self._write, data))

    def _write(self, data: bytes) -> None:
        if data:
            write_private(self.path, data)
        else:
            durable.delete(self.path)

    def _decode(self, data: bytes) -> Model:
        return _adapter(self._model).validate_json(data)  # type: ignore[no-any-return]

    def _encode(self, content: Model) -> bytes:
        return _adapter(self._model).dump_json(content)


class PlainSavedModel[Model](SavedModel[Model]):
    """A file that the keeper of dnsmasq uses, which stays small by not importing pydantic.

    `model` is a function that converts the parsed JSON, and raises ValueError or TypeError if it cannot.
    """

    def _decode(self, data: bytes) -> Model:
        return self._model(json.loads(data))

    def _encode(self, content: Model) -> bytes:
        return json.dumps(content).encode()


@cache
def _adapter(model: Any) -> TypeAdapter[Any]:
    return TypeAdapter(model)


@cache
def _warn_once(path: Path, consequence: str, reason: str) -> None:
    """Log a warning only once, because some files are read again and again."""
    LOG.warning("cannot read %s, so %s: %s", path, consequence, reason)
