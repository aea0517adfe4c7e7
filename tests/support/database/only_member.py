"""The only member of a cluster, with a real database and the membership service on the loopback device."""

import os
import tempfile
import time
from contextlib import ExitStack, closing
from ipaddress import ip_address
from pathlib import Path
from unittest.mock import patch

from vswitchctl.cluster.database.records import Contact, Location
from vswitchctl.drivers.processes.intent_server import IntentServer
from vswitchctl.hosts.membership.administration import Administration
from vswitchctl.hosts.membership.client import request_join
from vswitchctl.hosts.membership.credentials import Credentials
from vswitchctl.hosts.membership.join_token import JoinToken
from vswitchctl.hosts.membership.messages import Grant, Request
from vswitchctl.hosts.membership.server import MembershipServer
from vswitchctl.hosts.membership.setup import create_cluster
from vswitchctl.hosts.membership.store import RosterStore
from vswitchctl.pki import authority
from vswitchctl.pki.directory import Directory
from vswitchctl.settings import Settings

SUBNET = "127.66.45"


class Member:
    """The only member of a cluster. Each client has a number, which selects its address and its keys."""

    def __init__(self, stack: ExitStack, ca_days: int = authority.CA_DAYS) -> None:
        self.directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        stack.enter_context(patch.dict(os.environ, VSWITCHCTL_CONFIG=str(self.directory / "conf")))
        settings = Settings(host="hv1", run_dir=self.directory / "run", state_dir=self.directory / "state")
        self.pki = Directory(settings.pki_dir)
        authority.init(self.pki, ca_days)
        stack.callback(IntentServer(settings).down)
        self.settings = create_cluster(settings, f"{SUBNET}.1")
        self.store = RosterStore(settings)
        self.contact = self.store.read().contacts["hv1"]
        service, credentials = self.contact.location.service, Credentials(settings.pki_dir)
        self.service = stack.enter_context(ExitStack())
        self.service.enter_context(closing(MembershipServer(service, self.store, credentials, lambda: None)))

    def invite(self, name: str, seconds: int = 600) -> JoinToken:
        return Administration(self.settings).invite(name, int(time.time()) + seconds, eligible=False)

    def client(self, number: int) -> Credentials:
        return Credentials(self.directory / str(number))

    def request(self, name: str, number: int) -> Request:
        location = Location(ip=ip_address(f"{SUBNET}.{number}"), peer_port=6644, relay_port=6641)
        contact = Contact(location=location, identity=self.client(number).identity(name))
        return Request(
            action="sync", host=name, contact=contact, public_keys=self.client(number).public_keys()
        )

    def join(self, token: JoinToken, number: int, source: int = 0) -> Grant:
        request = self.request(token.host, number).changed(action="join", secret=token.secret)
        return request_join(token, request, f"{SUBNET}.{source or number}")
