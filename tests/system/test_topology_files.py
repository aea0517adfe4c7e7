"""The text of an applied file is stored with its generation."""

import base64
import json
import random
import re
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack
from tests.support.waiting import until
from vswitchctl.client import Client
from vswitchctl.errors import Conflict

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

    texts = (TEXT, TEXT + "# No line moves.\n", "# Every line moves.\n" + TEXT)
    for generation, text in enumerate(texts, 2):
        put_text(stack, text)
        assert (stored(stack)["text"], stored(stack)["generation"]) == (text, generation)
    assert stored(stack, generation=1)["text"] == windows_text
    document = stack.get("/topologies/trial/history/4")
    assert document["sources"]["nodes/br-a"] == "t.yaml:5"

    with stack.http() as http:
        http.put("/topologies/trial/acls/web", json=[RULE]).raise_for_status()
    view = stored(stack)
    assert (view["original"], view["file"]) == (True, "t.yaml")
    assert view["text"] == text.replace("[80]", "[8443]")
    assert stored(stack, generation=4)["text"] == text

    stack.cli("destroy", "trial", "--yes")
    stack.cli("rollback", "trial", "--to", "4", "--yes")
    assert (stored(stack)["text"], stored(stack)["generation"]) == (text, 7)
    with stack.http() as http:
        assert "Ticket" not in http.get("/topologies/trial:text").raise_for_status().text

    put(stack, json=document | {"sources": document["sources"] | {"nodes/br-a": "t.yaml:9"}})
    view = stored(stack)
    assert (view["text"], view["generation"], view["lines"]["t.yaml:9"]) == (text, 7, 5)
    (stack.state_dir / "text.key").unlink()
    view = stored(stack, generation=4)
    assert (view["original"], view["file"]) == (False, "trial.generated.yaml")
    assert "does not have the key" in view["reason"]
    assert "br-a:" in view["text"].splitlines()[view["lines"]["t.yaml:5"] - 1]
    result = stack.call("export", "trial")
    assert "br-a:" in result.stdout and "does not have the key" in result.stderr

    (stack.state_dir / "text.key").write_text("damaged")
    file.write_text(text)
    assert "text.key is damaged" in stack.cli("apply", str(file), "--yes")
    (stack.state_dir / "text.key").unlink()


def test_export_has_the_changes_that_the_plan_of_the_old_file_would_undo(
    stack: Stack, tmp_path: Path
) -> None:
    file = tmp_path / "trial.yaml"
    file.write_bytes(("\ufeff" + TEXT.replace("\n", "\r\n")).encode())
    stack.cli("apply", str(file), "--yes")
    with stack.http() as http:
        http.put("/topologies/trial/acls/web", json=[RULE]).raise_for_status()
        edits = [{"op": "insert", "path": ["acls", "web"], "value": {"direction": "out", "action": "deny"}}]
        assert http.post("/topologies/trial:edit", json={"edits": edits, "generation": 1}).status_code == 412
        edited = http.post("/topologies/trial:edit", json={"edits": edits, "generation": 2}).json()["text"]
        options = {"params": {"edited": True, "wait": 60}, "headers": {"content-type": "application/yaml"}}
        http.put("/topologies/trial", content=edited, **options).raise_for_status()
    expected = "\ufeff" + TEXT.replace("[80]", "[8443]") + "    - {direction: out, action: deny}\n"
    assert edited == expected.replace("\n", "\r\n")
    assert stack.cli("export", "trial").replace("\r\n", "\n") == expected

    when = r"by \S.* at \d{4}-\d\d-\d\d \d\d:\d\d:\d\d"
    notice = (
        "This file would undo 2 changes made since a file was last applied:\n"
        rf"  generation 2 {when}: ACL web changed \(1 rule\)\n  generation 3 {when}: ACL web changed\n"
    )
    assert re.match(notice, stack.cli("plan", str(file), code=2))
    current = tmp_path / "current.yaml"
    current.write_bytes(edited.encode())
    assert stack.cli("plan", str(current)) == "Plan: 0 to add, 0 to change, 0 to remove\n"
    refused = stack.call("apply", str(file), "--yes")
    assert refused.returncode == 1 and re.match(notice, refused.stdout) and "--overwrite" in refused.stderr
    assert stored(stack)["generation"] == 3
    assert re.match(notice, stack.cli("apply", str(file), "--yes", "--overwrite"))
    assert "undo" not in stack.cli("plan", str(current), code=2)


def test_no_client_undoes_an_added_rule_unless_it_is_told_to(stack: Stack, tmp_path: Path) -> None:
    file = tmp_path / "trial.json"
    data = yaml.safe_load(TEXT)
    file.write_text(json.dumps(data))
    stack.apply(file)
    with Client(socket=stack.run_dir / "api.sock") as client:
        for source in (file, data):
            stack.cli("acl", "add", "trial", "web", "--action", "deny", "--from", "any", "--tcp", "23")
            generation = stored(stack)["generation"]
            assert stack.call("apply", str(file), "--yes").returncode == 1
            with stack.http() as http:
                assert http.put("/topologies/trial", json={"topology": data}).status_code == 409
            with pytest.raises(Conflict, match=f"would undo generation {generation}"):
                client.apply(source)
            assert client.apply(source, overwrite=True).generation == generation + 1

        # A program may change its own topology, but a file needs the option to undo that.
        for port in (81, 82):
            client.apply(yaml.safe_load(TEXT.replace("[80]", f"[{port}]")))
    assert stack.call("apply", str(file), "--yes").returncode == 1
    stack.cli("apply", str(file), "--yes", "--overwrite")
    stack.cli("rollback", "trial", "--yes")
    assert stack.call("apply", str(file), "--yes").returncode == 1, "the rollback has brought the edits back"
    stack.cli("apply", str(file), "--yes", "--overwrite")
    stack.cli("apply", str(file), "--yes")


def test_a_file_reverses_the_rollback_of_a_person_only_on_request(stack: Stack, tmp_path: Path) -> None:
    file = tmp_path / "trial.yaml"
    file.write_text(TEXT)
    stack.apply(file)
    file.write_text(TEXT.replace("[80]", "[22, 80]"))
    stack.cli("apply", str(file), "--yes", "--confirm", "1")
    until(lambda: "22, 80" not in stored(stack)["text"], "the timer rolls back")
    stack.cli("apply", str(file), "--yes")
    stack.cli("rollback", "trial", "--yes")
    refused = stack.call("apply", str(file), "--yes")
    assert refused.returncode == 1 and "--overwrite" in refused.stderr
    with Client(socket=stack.run_dir / "api.sock") as client, pytest.raises(Conflict, match="would undo"):
        client.apply(file)
    assert "22, 80" not in stored(stack)["text"]
    stack.cli("apply", str(file), "--yes", "--overwrite")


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
