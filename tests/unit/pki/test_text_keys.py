"""Only the members of a cluster can decrypt the stored text of a topology file."""

from pathlib import Path

import pytest

from vswitchctl.pki import pem
from vswitchctl.pki.directory import TEXT_KEY_FILE, Directory
from vswitchctl.pki.private_file import write_private
from vswitchctl.pki.text_keys import TextKeys, retain_cluster_key


def test_members_share_a_key_that_changes_with_the_member_ca(tmp_path: Path) -> None:
    first, removed, ordinary = (TextKeys(tmp_path / name, tmp_path / name) for name in "abc")
    _, standalone_text = first.encrypt(b"standalone")
    ca_key = pem.create_key().encode()
    members = Directory(tmp_path / "a").members
    for name in "ab":
        write_private(Directory(tmp_path / name).members.ca_key, ca_key)
    digest, old_text = first.encrypt(b"old")
    assert digest == removed.encrypt(b"old")[0] != ordinary.encrypt(b"old")[0]
    assert (removed.decrypt(old_text), ordinary.decrypt(old_text)) == (b"old", None)

    retain_cluster_key(members)
    write_private(members.ca_key, pem.create_key().encode())
    _, new_text = first.encrypt(b"new")
    assert list(map(first.decrypt, (standalone_text, old_text, new_text))) == [b"standalone", b"old", b"new"]
    assert removed.decrypt(new_text) is None


@pytest.mark.parametrize("damaged", [b"", b"0123abcd", bytes(64)])
def test_a_damaged_key_is_neither_used_nor_replaced(tmp_path: Path, damaged: bytes) -> None:
    file = tmp_path / TEXT_KEY_FILE
    file.write_bytes(damaged)
    with pytest.raises(OSError, match="is damaged"):
        TextKeys(tmp_path, tmp_path).encrypt(b"text")
    assert file.read_bytes() == damaged
