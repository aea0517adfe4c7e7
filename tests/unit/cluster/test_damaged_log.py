"""The remedy for a damaged Raft log names only members that exist."""

import hashlib
import json
from pathlib import Path
from typing import Any

import pytest

from vswitchctl.drivers.processes.database_file import CLUSTER_HEADER, run_tool
from vswitchctl.drivers.processes.intent_server import IntentServer, schema_file
from vswitchctl.drivers.processes.member_file import REJOIN_CAVEAT
from vswitchctl.errors import UserError
from vswitchctl.settings import Settings

LOCAL = "tcp:192.0.2.1:6643"
OTHER = "tcp:192.0.2.2:6643"
RESTORE = "'Restore a site after a total loss' in docs/how-to/back-up-the-database.md"


def record(**fields: Any) -> bytes:
    text = json.dumps(fields).encode() + b"\n"
    digest = hashlib.sha1(text, usedforsecurity=False).hexdigest()
    return CLUSTER_HEADER + f"{len(text)} {digest}\n".encode() + text


def remedy(directory: Path, damage: bytes) -> str:
    server = IntentServer(Settings(run_dir=directory, state_dir=directory))
    run_tool("create-cluster", str(server.file), str(schema_file()), LOCAL)
    intact = server.file.read_bytes() + record(term=1) + record(term=1, index=2)
    server.file.write_bytes(intact)
    server.check_log()
    server.file.write_bytes(intact + damage)
    with pytest.raises(UserError, match="Raft log of the intent database is damaged") as caught:
        server.check_log()
    return caught.value.remedy


def test_the_only_member_is_told_to_restore_a_backup(tmp_path: Path) -> None:
    text = remedy(tmp_path, record(term=1, index=9))
    assert RESTORE in text and f"move {tmp_path}/intent.db" in text
    assert "db join" not in text


def test_one_of_several_members_is_told_to_copy_from_the_others(tmp_path: Path) -> None:
    servers = {f"00000000-0000-4000-8000-00000000000{n}": address for n, address in enumerate((LOCAL, OTHER))}
    text = remedy(tmp_path, record(term=1, index=9, servers=servers))
    assert text.endswith(f"vswitchctl db join --replace {LOCAL} {OTHER}. {REJOIN_CAVEAT}")


def test_a_log_whose_members_cannot_be_read_gets_both_remedies(tmp_path: Path) -> None:
    text = remedy(tmp_path, record(term=1, index=9) + b"garbage\n")
    assert "db join --replace ADDRESS MEMBER" in text and RESTORE in text
