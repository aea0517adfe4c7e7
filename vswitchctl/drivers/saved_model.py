"""Keep a small piece of state in a JSON file, so that it outlasts a restart of the daemon."""

from __future__ import annotations

import logging
from functools import partial
from pathlib import Path
from typing import Generic, TypeVar

from pydantic import BaseModel, ValidationError

from vswitchctl.drivers.full_disk import RetriedWrite
from vswitchctl.pki.private_file import write_private

LOG = logging.getLogger(__name__)

Model = TypeVar("Model", bound=BaseModel)


class SavedModel(Generic[Model]):
    """A file on which no operation depends. `consequence` says what is lost without it."""

    def __init__(self, path: Path, model: type[Model], consequence: str) -> None:
        self._path = path
        self._model = model
        self._consequence = consequence
        self._write = RetriedWrite(path, consequence)
        self._has_saved = False
        self._saved: Model | None = None

    def read(self) -> Model | None:
        """Return the content, or None if the file is missing or damaged."""
        try:
            return self._model.model_validate_json(self._path.read_bytes())
        except FileNotFoundError:
            return None
        except (OSError, ValidationError):
            LOG.warning("cannot read %s, so %s", self._path, self._consequence)
            return None

    def save(self, content: Model | None) -> None:
        """Write the content if it has changed. None deletes the file."""
        if self._has_saved and content == self._saved:
            return
        self._has_saved = True
        self._saved = content
        if content is None:
            self._write(partial(self._path.unlink, missing_ok=True))
        else:
            self._write(partial(write_private, self._path, content.model_dump_json().encode()))
