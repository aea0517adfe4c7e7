"""The text of an applied file is stored with its generation."""

from __future__ import annotations

import base64
import random
from pathlib import Path
from typing import Any

from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack

stack = fresh_stack

TEXT = """\
# Ticket 4711: café
name: trial
nodes:
  br-a: {kind: bridge}
acls:
  web:
    - {direction: in, action: allow, protocol: tcp, ports: [80]}  # the shop
"""
RULE = {"direction": "in", "action": "allow", "protocol": "tcp", "ports": [8443]}


def put(stack: Stack, path: str = "", **request: Any) -> None:
    with stack.http() as http:
        reply = http.put(f"/topologies/trial{path}", params={"wait": 60, "file": "t.yaml"}, **request)
        assert reply.status_code == 200, reply.text


def put_text(stack: Stack, text: str) -> None:
    put(stack, content=text, headers={"content-type": "application/yaml"})


def stored(stack: Stack, **query: int) -> Any:
    with stack.http() as http:
        return http.get("/topologies/trial:file", params=query).raise_for_status().json()


def test_the_text_follows_applies_other_writes_and_rollbacks(stack: Stack, tmp_path: Path) -> None:
    file = tmp_path / "trial.yaml"
    windows_text = "\ufeff" + TEXT.replace("\n", "\r\n")
    file.write_bytes(windows_text.encode())
    stack.cli("apply", str(file), "--yes")
    assert (stored(stack)["text"], stored(stack)["file"]) == (windows_text, str(file))
    assert b"Ticket" not in (stack.state_dir / "intent.db").read_bytes()

    for text in (TEXT, TEXT + "# No line moves.\n", "# Every line moves.\n" + TEXT):
        put_text(stack, text)
        assert (stored(stack)["text"], stored(stack)["generation"]) == (text, 1)
    document = stack.get("/topologies/trial/history/1")
    assert document["sources"]["nodes/br-a"] == "t.yaml:5"

    with stack.http() as http:
        http.put("/topologies/trial/acls/web", json=[RULE]).raise_for_status()
    view = stored(stack)
    assert (view["original"], view["file"]) == (False, "trial.generated.yaml")
    assert "8443" in view["text"] and "acl set" in view["reason"]
    assert "br-a:" in view["text"].splitlines()[view["lines"]["t.yaml:5"] - 1]
    assert stored(stack, generation=1)["text"] == text

    stack.cli("destroy", "trial", "--yes")
    stack.cli("rollback", "trial", "--to", "1", "--yes")
    assert (stored(stack)["text"], stored(stack)["generation"]) == (text, 4)
    with stack.http() as http:
        assert "Ticket" not in http.get("/topologies/trial:text").raise_for_status().text

    put(stack, json=document | {"sources": document["sources"] | {"nodes/br-a": "t.yaml:9"}})
    assert (stored(stack)["original"], stored(stack)["generation"]) == (False, 4)
    (stack.state_dir / "text.key").unlink()
    assert "does not have the key" in stored(stack, generation=1)["reason"]


def test_the_stored_texts_have_a_bounded_size(stack: Stack) -> None:
    def apply_with_noise(port: int, size: int) -> None:
        noise = base64.b64encode(random.Random(port).randbytes(size)).decode()
        put_text(stack, f"{TEXT.replace('[80]', f'[{port}]')}# {noise}\n")

    for port in range(1, 6):
        apply_with_noise(port, 700_000)
    apply_with_noise(6, 900_000)
    views = [stored(stack, generation=number) for number in range(1, 7)]
    assert [view["original"] for view in views] == [False, True, True, True, True, False]
    assert "size limits" in views[0]["reason"] and "size limits" in views[5]["reason"]
