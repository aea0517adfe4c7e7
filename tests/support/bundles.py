"""Read the archive of `doctor --bundle`."""

import json
import tarfile
from pathlib import Path
from typing import Any


class Bundle:
    def __init__(self, path: Path) -> None:
        self.files: dict[str, str] = {}
        with tarfile.open(path, "r:gz") as archive:
            for member in archive:
                stream = archive.extractfile(member)
                assert stream is not None
                self.files[member.name.removeprefix("vswitchctl-bundle/")] = stream.read().decode()
        self.contents: dict[str, Any] = json.loads(self.files["contents.json"])
        assert self.files.keys() == {"contents.json", *self.contents["files"]}

    def records(self, name: str) -> list[dict[str, Any]]:
        return [json.loads(line) for line in self.files[name].splitlines()]

    def files_with(self, text: str) -> list[str]:
        return [name for name, content in self.files.items() if text in content]
