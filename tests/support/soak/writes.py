"""Describes a write, predicts its result, and sends it to a daemon."""

import copy
import json
import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path

from tests.support.soak.documents import assigned_addresses, file_node, file_nodes, render, take_link, tidy
from tests.support.soak.hosts import NO_REPLY, NOT_SENT, Host, Reply

IMPOSSIBLE = "the write cannot succeed"
"""`Write.applied_to` returns this text instead of a document."""

ALLOW_OUT = {"direction": "out", "action": "allow"}
"""A write that replaces a random ACL needs this rule, because it must not leave a direction without rules."""


class Outcome(StrEnum):
    ACKNOWLEDGED = "acknowledged"
    REFUSED = "refused"
    UNKNOWN = "unknown"


def outcome_of(reply: Reply) -> Outcome:
    """Return what a reply promises. An unavailable daemon must say so if it may have stored the write."""
    if reply.status in (200, 202):
        return Outcome.ACKNOWLEDGED
    if reply.status == 503:
        return Outcome.UNKNOWN if "unknown" in reply.detail else Outcome.REFUSED
    return Outcome.REFUSED if reply.status == NOT_SENT or 400 <= reply.status < 500 else Outcome.UNKNOWN


@dataclass(eq=False)
class Write:
    """A request to change a topology.

    `kind` is 'file', 'rollback' or 'destroy', or the section of a single entity, such as 'acls'. `name` is
    the entity's name or the generation of a rollback. An entity without a `value` is removed. The kind
    'addresses' stands for the entry of a VM in the network `pool`.
    """

    topology: str
    kind: str
    name: str | int = ""
    value: dict | list | None = None
    note: str = ""
    commented: Collection[str] = ()
    if_match: int | None = None
    confirm_seconds: int = 0
    wait_seconds: int = 0

    outcome: Outcome = field(default=Outcome.UNKNOWN, init=False)
    generation: int | None = field(default=None, init=False)
    confirmation: Outcome = field(default=Outcome.REFUSED, init=False)
    """The outcome of the request that confirms this write. Without such a request, it counts as refused."""

    def __str__(self) -> str:
        return " ".join(str(word) for word in (self.topology, self.kind, self.name, self.note) if word)

    def applied_to(self, document: dict | None, generations: Mapping[int, dict | None]) -> dict | str | None:
        """Return the document that this write makes of `document`. None stands for a destroyed topology."""
        if self.kind == "file":
            nodes = document["nodes"] if document else {}
            standalone = {name: node for name, node in nodes.items() if node.get("standalone")}
            return self.value | {"nodes": standalone | file_nodes(self.value)}
        if self.kind == "rollback":
            return generations.get(self.name) or IMPOSSIBLE
        if document is None:
            return IMPOSSIBLE
        return None if self.kind == "destroy" else self._with_entity(copy.deepcopy(document))

    def entities_in(self, document: dict) -> dict:
        return assigned_addresses(document) if self.kind == "addresses" else document[self.kind]

    def _with_entity(self, document: dict) -> dict | str:
        if self.kind == "addresses":
            document["networks"]["pool"].setdefault("addresses", {})
        entities = self.entities_in(document)
        if self.value is None:
            return tidy(document) if entities.pop(self.name, None) else IMPOSSIBLE
        is_standalone = self.kind == "nodes" and self.name not in file_nodes(document)
        entities[self.name] = self.value | {"standalone": True} if is_standalone else self.value
        return document

    def send(self, host: Host) -> Reply:
        """Send the write to the REST API."""
        path, query = f"/topologies/{self.topology}", f"?wait={self.wait_seconds}"
        method, body = "PUT" if self.value else "DELETE", self._body()
        if self.kind == "file":
            query += f"&file={self.topology}.yaml&overwrite=true"
            query += f"&confirm={self.confirm_seconds}" if self.confirm_seconds else ""
        elif self.kind == "rollback":
            method, path, query = "POST", f"{path}:rollback", f"{query}&generation={self.name}"
        elif self.kind == "addresses":
            path += f"/networks/pool/addresses/{self.name}"
            body = body and {"addresses": body}
        elif self.kind != "destroy":
            path += f"/{self.kind}/{self.name}"
        if self.kind == "nodes" and body:
            link = take_link(self.name, body)
            body = {"node": body, "links": [link]}
        return host.request_with_consent(
            method, path + query, body, {"If-Match": f'"{self.if_match}"'} if self.if_match else {}
        )

    def run_command(self, host: Host, directory: Path) -> Reply:
        """Write a file or an entity with the command line. Any failure counts as a missing reply."""
        file, body = directory / f"{self.topology}-change.yaml", self._body()
        if self.kind == "nodes" and "emulate" in body:
            return self.send(host)  # The file of a single node has no key for the settings of its link.
        file.write_text(body if isinstance(body, str) else json.dumps(body))
        if self.kind == "file":
            arguments = "apply", str(file), "--yes", "--overwrite"
        else:
            arguments = self.kind.removesuffix("s"), "set", self.topology, self.name, str(file)
        done = host.lab.on(host.name, "vswitchctl", *arguments, "--json", "--no-wait")
        if consent := re.findall(r"--accept [a-z-]+", done.stderr) if done.returncode else ():
            done = host.lab.on(
                host.name, "vswitchctl", *arguments, "--json", "--no-wait", *" ".join(consent).split()
            )
        return Reply(NO_REPLY, done.stderr) if done.returncode else Reply(202, json.loads(done.stdout))

    def _body(self) -> str | dict | list | None:
        if self.kind == "file":
            return render(self.value, self.commented)[0]
        return file_node(self.topology, self.value) if self.kind == "nodes" and self.value else self.value
