"""Store the encrypted text of a topology file in the row of its generation.

No replica contains the column `text`. A daemon selects the column from the server when it needs one text.

If an apply sends a YAML file, the daemon parses it and stores its bytes in the row of the generation. A
client cannot send a text beside a document, so the two cannot disagree.

Every host can read every table, so the text is encrypted with Fernet. A member derives the key from the key
of the member CA, so all members can read the text, except those that join after a rotation of that CA. A host
without the CA keys uses the file `text.key` in its state directory, and is then the only reader. A backup
contains no key, but the loss of one never affects the topology.

A text is not stored if it exceeds 1 MiB after compression and encryption, and the oldest texts of a topology
are deleted above 4 MiB.

The column `text_digest` shows how a generation relates to its text:

- A digest means that a user has applied this text as a file. The column `text` is set, unless it is too
  large.
- `indirect:` and a digest mean that the web UI or a rollback has applied it.
- No digest and no text mean that the generation came from a small write or from another format.
- A text without a digest belongs to an earlier generation.

The last case arises in a rollback to a generation without a text of its own, and when the generation of a
text leaves the history. The row with the text then takes over the other columns of the next generation, so
that a small write never has to read or copy a text.
"""

from typing import Any, Final, NamedTuple

from vswitchctl.drivers.processes.database_copy import transact
from vswitchctl.intent.schema_file import DATABASE
from vswitchctl.intent.topologies.history_rows import INDIRECT, NEW_GENERATION, StoredHistory, is_file_digest
from vswitchctl.intent.topologies.row_diff import Operation
from vswitchctl.intent.topologies.tables import GENERATION

MAX_TEXT_BYTES: Final = 2**20
"""The maximum size of one text after compression and encryption. A larger text is not stored."""

MAX_HISTORY_TEXT_BYTES: Final = 4 * MAX_TEXT_BYTES
"""The maximum size of all stored texts of one topology. The oldest texts are deleted first."""


class EncryptedText(NamedTuple):
    """The text of a generation.

    `token` is the encrypted text, and `digest` identifies its content.

    If only `digest` is set, a size limit prevents keeping the text. If only `token` is set, the text belongs
    to an earlier generation, and lacks the later changes.
    """

    digest: str = ""
    token: str = ""

    def indirect(self) -> EncryptedText:
        """Return the same text, with a mark that says that no user has applied it as a file."""
        return self._replace(digest=INDIRECT + self.digest) if is_file_digest(self.digest) else self


NO_TEXT: Final = EncryptedText(digest=INDIRECT)
"""A rollback stores this to undo the first text of a topology, which would otherwise stay in force."""


def has_digest(past: StoredHistory, generation: int, digest: str) -> bool:
    """Check whether the last text up to a generation has a digest, however that text was applied."""
    row = past.last_text_row(generation)
    own_digest = "" if row is None else row.text_digest
    return bool(digest) and own_digest.removeprefix(INDIRECT) == digest.removeprefix(INDIRECT)


def have_same_text(past: StoredHistory, generation: int, other: int) -> bool:
    """Check whether the last texts up to two generations are known to be equal."""
    row = past.last_text_row(other)
    if row is past.last_text_row(generation):
        return True
    return row is not None and has_digest(past, generation, row.text_digest)


def text_operations(text: EncryptedText, generation: int, past: StoredHistory | None) -> list[Operation]:
    """Return the operations that store a text, and that delete older texts beyond the size limit.

    If `past` lacks the generation, an earlier operation of the transaction must insert the generation.
    """
    rows = dict(past.rows) if past is not None else {}
    row = rows.pop(generation, None)
    former_digest = "" if row is None else row.text_digest
    if is_file_digest(former_digest):
        # The generation still counts as applied from a file if the web UI applies the same text.
        text = text._replace(digest=text.digest.removeprefix(INDIRECT))
    is_from_earlier_generation = bool(text.token) and not text.digest
    if text.digest == former_digest and not is_from_earlier_generation:
        return []
    token = text.token if len(text.token) <= MAX_TEXT_BYTES else ""
    reference = ["named-uuid", NEW_GENERATION] if row is None else ["uuid", str(row.uuid)]
    operations = [_update(reference, text=token, text_size=len(token), text_digest=text.digest)]
    total = len(token)
    for older in reversed(rows.values()):
        total += older.text_size
        if older.text_size and total > MAX_HISTORY_TEXT_BYTES:
            operations.append(_update(["uuid", str(older.uuid)], text="", text_size=0))
    return operations


def select_text(server: str, row_uuid: str) -> EncryptedText:
    """Read the text in one row of table Generation from a server. Raises Unreachable and UserError."""
    where = [["_uuid", "==", ["uuid", row_uuid]]]
    select = {"op": "select", "table": GENERATION, "where": where, "columns": ["text_digest", "text"]}
    rows = transact(server, DATABASE, [select])[0]["rows"]
    return EncryptedText(rows[0]["text_digest"], rows[0]["text"]) if rows else EncryptedText()


def _update(reference: list[str], **columns: Any) -> Operation:
    return {"op": "update", "table": GENERATION, "where": [["_uuid", "==", reference]], "row": columns}
