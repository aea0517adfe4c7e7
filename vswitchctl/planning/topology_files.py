"""Prepare an applied topology file for storage, and return the text of a generation."""

from __future__ import annotations

import json
import logging
import zlib
from collections.abc import Mapping
from pathlib import Path

from vswitchctl.diagnostics.inventory.declared import find
from vswitchctl.intent.full_replica import Database, read_including
from vswitchctl.intent.text_rows import EncryptedText
from vswitchctl.model.topology import Topology
from vswitchctl.model.views.topology_file import TopologyFileView
from vswitchctl.pki.text_keys import TextKeys
from vswitchctl.topology.change_set import flat_sources
from vswitchctl.topology.formats.networkx_io import dump_yaml
from vswitchctl.topology.load import load_yaml
from vswitchctl.topology.standalone_nodes import standalone_nodes

LOG = logging.getLogger(__name__)


class _NoOriginal(Exception):
    """The original text is not available. The message is a sentence for the user."""


class TopologyFiles:
    """Encrypts and reads the text of applied files. The class is thread-safe."""

    def __init__(self, store: Database, pki_dir: Path, state_dir: Path) -> None:
        self._store = store
        self._keys = TextKeys(pki_dir, state_dir)

    def encrypt(self, topology: str, name: str, content: bytes) -> EncryptedText:
        """Compress and encrypt a file. An unusable key is logged, and does not prevent the apply."""
        packed = zlib.compress(json.dumps(name).encode() + b"\n" + content, zlib.Z_BEST_SPEED)
        try:
            return EncryptedText(*self._keys.encrypt(packed))
        except OSError as error:
            LOG.warning(
                "the text of the topology file is not stored, because its key is unusable: %s",
                error,
                extra={"topology": topology},
            )
            return EncryptedText()

    def view(self, name: str, generation: int | None = None) -> TopologyFileView:
        """Return the text of a generation. The default is the current generation.

        Raises NotFound, InvalidTopology and Unreachable.
        """
        generation = generation or find(read_including(self._store, name), name).generation
        topology, sources = self._store.document(name, generation)
        sources = flat_sources(sources)
        try:
            return self._original(topology, sources, generation)
        except _NoOriginal as reason:
            return _regenerate(topology, sources, generation, str(reason))

    def _original(self, topology: Topology, sources: Mapping[str, str], generation: int) -> TopologyFileView:
        file, text = self._decrypt(self._store.text(topology.name, generation))
        document = load_yaml(
            text.removeprefix("\ufeff"), file, lambda applied: standalone_nodes(applied, topology)
        )
        if document.topology is None:
            raise _NoOriginal("The applied file is not valid in this release of vswitchctl.")
        # A JSON document or a daemon before 0.8.0 can move the cited lines without creating a generation.
        if any(sources.get(entity, source) != source for entity, source in document.sources.items()):
            raise _NoOriginal("The same topology was applied again from a source whose text is not stored.")
        return TopologyFileView(
            topology=topology.name,
            generation=generation,
            file=file,
            text=text,
            original=True,
            standalone_nodes=standalone_nodes(document.topology, topology),
        )

    def _decrypt(self, stored: EncryptedText) -> tuple[str, str]:
        """Return the name and the text of a stored file."""
        if not stored.digest:
            raise _NoOriginal("No YAML file is stored with this generation, as happens after 'acl set'.")
        if not stored.token:
            raise _NoOriginal("The applied file did not fit within the size limits for stored files.")
        try:
            packed = self._keys.decrypt(stored.token)
        except OSError as error:
            raise _NoOriginal(f"This host cannot read the key for the applied file: {error}.") from error
        if packed is None:
            raise _NoOriginal(
                "This host does not have the key for the applied file. Use the host that applied the file."
            )
        name, _, text = zlib.decompress(packed).decode().partition("\n")
        return json.loads(name), text


def _regenerate(
    topology: Topology, sources: Mapping[str, str], generation: int, reason: str
) -> TopologyFileView:
    # The text gets its own name, so that applying it cites no wrong lines of the user's file.
    file, text = f"{topology.name}.generated.yaml", dump_yaml(topology)
    lines: dict[str, int] = {}
    for entity, source in load_yaml(text, file).sources.items():
        cited, line = sources.get(entity), source.rpartition(":")[2]
        if cited and line.isdecimal():
            lines[cited] = min(int(line), lines.get(cited, int(line)))
    return TopologyFileView(
        topology=topology.name,
        generation=generation,
        file=file,
        text=text,
        original=False,
        reason=reason,
        lines=lines,
    )
