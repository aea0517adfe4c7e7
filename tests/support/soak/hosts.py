"""Reaches a lab host through its sockets and files, because starting a command costs more than most steps."""

import json
import os
import signal
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple
from xml.etree import ElementTree

import httpx

from tests.support.api.rest import rest
from tests.support.lab.labs import Lab
from tests.support.waiting import PATIENCE
from vswitchctl.errors import NotFound
from vswitchctl.lab.lab import API_SOCKET

NOT_SENT, NO_REPLY = -1, 0
"""These values replace the HTTP status of a request that has none."""

SHUT_OFF = "shut off"


class Reply(NamedTuple):
    status: int
    body: Any

    @property
    def detail(self) -> str:
        """Return the reason for a failure."""
        if not isinstance(self.body, dict):
            return str(self.body)
        # Only the findings about a file have a severity. All others are errors.
        findings = self.body.get("findings", ())
        errors = [one["message"] for one in findings if one.get("severity", "error") == "error"]
        return errors[0] if errors else self.body.get("detail", "")


class Domain(NamedTuple):
    """A VM that is defined on a host. `tap` is empty while the VM is shut off."""

    name: str
    host: str
    state: str
    tap: str = ""


@dataclass(frozen=True)
class Host:
    lab: Lab
    name: str

    @property
    def disk(self) -> Path:
        """Return the directory with the host's files of /etc and /var, which outlive a power cut."""
        return self.lab.machine(self.name).directory

    def path(self, inside: str) -> Path:
        return self.lab.machine(self.name).path(inside)

    def namespace(self, name: str) -> Path:
        return self.path(f"/run/netns/{name}")

    def request_with_consent(self, method: str, path: str, body=None, headers=None) -> Reply:
        """Send a write, and repeat it with consent for exactly the harms for which it is refused."""
        reply = self.request(method, path, body, headers)
        if reply.status != 409 or not reply.body["type"].endswith(":consent-required"):
            return reply
        consent = "".join(f"&accept={harm['consent']}" for harm in reply.body["findings"])
        return self.request(method, path + consent, body, headers)

    def request(self, method: str, path: str, body=None, headers=None, timeout: float = PATIENCE) -> Reply:
        """Send a request to the host's daemon. A body that is a string is sent as YAML."""
        is_yaml = isinstance(body, str)
        headers = {"Content-Type": "application/yaml" if is_yaml else "application/json", **(headers or {})}
        content = body if body is None or is_yaml else json.dumps(body)
        try:
            with rest(self.path(API_SOCKET)) as http:
                reply = http.request(method, path, content=content, headers=headers, timeout=timeout)
        except (NotFound, httpx.ConnectError) as error:
            return Reply(NOT_SENT, repr(error))
        except httpx.TransportError as error:
            return Reply(NO_REPLY, repr(error))
        is_json = bool(reply.content) and reply.headers.get("Content-Type", "").endswith(("/json", "+json"))
        return Reply(reply.status_code, reply.json() if is_json else reply.text)

    def get(self, path: str, timeout: float = PATIENCE) -> Any:
        """Return the body of a successful reply, or None."""
        reply = self.request("GET", path, timeout=timeout)
        return reply.body if reply.status == 200 else None

    def send_signal(self, program: str, number: signal.Signals) -> None:
        """Send a signal to 'daemon', 'db', 'ovs' or 'libvirt'."""
        os.kill(self.lab.machine(self.name).processes()[program], number)

    def virsh(self, *arguments: str):
        return self.lab.on(self.name, "virsh", "-q", "-c", "qemu:///system", *arguments)

    def domains(self) -> list[Domain]:
        """Read the VMs from libvirt's files, which also works while libvirtd or the host is down."""
        defined = (self.disk / "etc/libvirt/qemu").glob("*.xml")
        found = {file.stem: Domain(file.stem, self.name, SHUT_OFF) for file in defined}
        with suppress(NotFound, FileNotFoundError, ProcessLookupError):  # The host or a VM has just stopped.
            for file in self.path("/run/libvirt/qemu").glob("*.xml"):
                status = ElementTree.parse(file).getroot()  # noqa: S314
                target = status.find("domain/devices/interface/target")
                tap = "" if target is None else target.attrib["dev"]
                found[file.stem] = Domain(file.stem, self.name, status.attrib["state"], tap)
        return list(found.values())
