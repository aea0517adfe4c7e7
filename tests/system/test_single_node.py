"""One node at a time, with an address that is chosen: by commands, and by the guide's examples."""

import re
from pathlib import Path
from typing import Any

import httpx
import yaml

from tests.support import documents
from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.scenarios.acl import apply_lan, example
from tests.support.traffic.pings import pings

NODE = "{kind: namespace, tenant: red, interfaces: {eth0: {network: red-web, ip: auto}}}\n"


def test_a_node_comes_stays_and_goes(stack: Stack, tmp_path: Path) -> None:
    file, alone = tmp_path / "web-acl.yaml", tmp_path / "guest.yaml"
    apply_lan(stack, file, example())
    before = stack.ofctl("dump-flows", "br-web", "--no-stats")
    alone.write_text(NODE)
    assert "add" in stack.cli("node", "set", "web-acl", "guest", str(alone), "--dry-run", code=2)
    run("ip", "netns", "add", "foreign")
    refused = stack.call("node", "set", "web-acl", "foreign", str(alone))
    run("ip", "netns", "del", "foreign")
    assert refused.returncode == 1
    assert (
        "nodes/foreign: a namespace named 'foreign' already exists, and vswitchctl did not create it"
        in refused.stderr
    )
    stack.cli("node", "set", "web-acl", "guest", str(alone))
    address = stack.json("node", "show", "web-acl", "guest")["addresses"]["eth0"][0].partition("/")[0]
    assert pings("client", address)
    file.write_text(example().replace("name: web-acl\n", "name: web-acl\ndescription: changed\n"))
    assert stack.json("plan", str(file), code=0)["kept"] == ["guest"]
    stack.apply(file)
    assert pings("client", address)
    stack.cli("node", "remove", "web-acl", "guest")
    assert not Path("/run/netns/guest").exists()
    assert sorted(stack.ofctl("dump-flows", "br-web", "--no-stats").splitlines()) == sorted(
        before.splitlines()
    )
    stack.cli("rollback", "web-acl", "--yes")
    assert pings("client", address)


def test_what_ansible_sends_is_answered_as_the_guide_says(stack: Stack, tmp_path: Path) -> None:
    """Each task as Ansible's module `uri` makes it a request."""
    apply_lan(stack, tmp_path / "web-acl.yaml", example())
    tasks = yaml.safe_load(documents.block("yaml", "# tasks.yaml\n- name: The network of web2"))
    answers = []
    with stack.http() as http:
        for task in tasks:
            uri = task["ansible.builtin.uri"]
            assert uri["unix_socket"] == "/run/vswitchctl/api.sock"
            path = uri["url"].removeprefix("http://localhost/api/v1")
            answer = http.request(uri.get("method", "GET"), path, json=uri.get("body"))
            expected = uri.get("status_code", 200)
            assert answer.status_code in (expected if isinstance(expected, list) else [expected]), answer.text
            answers.append(answer.json())
    (address,) = answers[1]["addresses"]["52:54:00:00:00:02"][:1]
    assert address.startswith("10.1.0.")


def test_terraform_finds_no_difference_to_what_it_sent(stack: Stack, tmp_path: Path) -> None:
    """PUT, GET and DELETE by the resource's arguments, as its provider sends them."""
    apply_lan(stack, tmp_path / "web-acl.yaml", example())
    text = documents.block("hcl", 'provider "restapi"')
    data = plain(text[text.index("jsonencode(") + len("jsonencode(") : text.rindex(")")])
    given = dict(re.findall(r'^  (\w+) += "(.*)"$', text, re.MULTILINE))
    assert re.search(r'ignore_changes_to = \["addresses"\]', text)

    http = stack.http()

    def call(method: str, path: str, body: Any = None) -> httpx.Response:
        return http.request(method, path.replace("{id}", given["object_id"]), json=body)

    assert call(given["create_method"], given["create_path"], data).status_code == 200
    read = call("GET", f"{given['path']}/{{id}}").json()
    assert read.pop("addresses")
    assert read == data
    assert call("PUT", given["update_path"], data).json()["done"] == 0
    assert call("DELETE", given["destroy_path"]).status_code == 200
    assert call("GET", f"{given['path']}/{{id}}").status_code == 404


def plain(hcl: str) -> Any:
    """An object of HCL with commas, as JSON has it."""
    return yaml.safe_load(re.sub(r" = ", ": ", hcl))
