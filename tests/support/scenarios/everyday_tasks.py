"""The commonest changes of a network, made in the web UI without its editor.

The same steps run against a plain daemon, against a daemon with libvirt, and against the installed package.
After each step, real packets confirm the result, and `export` must print exactly the expected text.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from playwright.sync_api import Page, expect

from tests.support.browser import rows, show
from tests.support.browser_editor import button
from tests.support.browser_forms import change_with_form, field, replaced, roll_back, submit_form
from tests.support.installed.sockets import assert_echoes, connect, listen
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

OFFICE = """\
# The network of the office.
name: office

networks:
  web:
    subnets: 10.1.0.0/24   # The servers get their addresses by DHCP.
    gateway: 10.1.0.1
    dhcp: {resolvers: []}
  db: {subnets: 10.2.0.0/24, gateway: 10.2.0.1}
  wan: {subnets: 198.51.100.0/24, gateway: 198.51.100.2}

routers:
  edge:
    networks: [web, db]
    outside: wan
    routes: [{to: default, via: 198.51.100.1}]
    nat: 198.51.100.10   # The provider has assigned this address.

acls:
  postgres:
    # Ask the database team before you change these rules.
    - {direction: in, action: allow, protocol: tcp, ports: 5432}

nodes:
  br0: {kind: bridge}
  app: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.11/24}}}
  db1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: db, ip: 10.2.0.11/24, acls: postgres}}}
  db2: {kind: namespace, bridge: br0, interfaces: {eth0: {network: db, ip: 10.2.0.12/24, acls: postgres}}}
  provider: {kind: namespace, bridge: br0, interfaces: {eth0: {network: wan, ip: 198.51.100.1/24}}}
"""
WITH_VMS = replaced(OFFICE, "{resolvers: []}\n", "{resolvers: []}\n    libvirt: true\n")
WITH_NAMESPACE = (
    OFFICE + "  web1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.21/24}}}\n"
)
"""The file for a host without libvirt, on which a namespace stands in for the VM web1."""

NAT_ADDRESS, DATABASE, ECHO_PORT = "198.51.100.10", "10.2.0.11", 7
POSTGRES_RULE = "    - {direction: in, action: allow, protocol: tcp, ports: 5432}\n"
GUEST_NODE = "{kind: namespace, bridge: br0, interfaces: {eth0: {network: guests, ip: 10.3.0.11/24}}}"

SILENCE = 2.0
"""Seconds without a reply after which a connection counts as blocked."""


@dataclass
class Office:
    """A host that has applied a variant of the file, and the web UI of that host."""

    page: Page
    text: str
    """The text that `export` must print."""
    run: Callable[[str], str]
    """Runs a shell script on the host, and returns its output."""
    namespaces: Path
    """The directory in which the test finds the host's network namespaces."""
    server: str
    """The name by which the file refers to web1, which echoes on port 7."""

    def connects(self, client: str, address: str, port: int, timeout: float = SILENCE) -> bool:
        try:
            connect(self.namespaces / client, address, port, timeout).close()
        except OSError:
            return False
        return True

    def wait_until_open(self, client: str, address: str, port: int) -> None:
        until(lambda: self.connects(client, address, port, scaled(2)), f"{client} reaches {address}:{port}")

    def wait_until_closed(self, client: str, address: str, port: int) -> None:
        until(lambda: not self.connects(client, address, port, scaled(2)), f"{address}:{port} is closed")

    def expect_export(self, *replacements: tuple[str, str]) -> None:
        """Check that the file has changed in exactly these places since the last check."""
        for old, new in replacements:
            self.text = replaced(self.text, old, new)
        assert self.run("vswitchctl export office") == self.text


def allow_a_blocked_connection(office: Office) -> None:
    page = office.page
    with listen(office.namespaces / "db1", DATABASE, 5432), listen(office.namespaces / "db1", DATABASE, 6379):
        office.wait_until_open("app", DATABASE, 5432)
        show(page, "traffic")
        row = rows(page, "Traffic").filter(has_text=re.compile("app.*db1.*tcp 6379.*blocked"))

        def is_listed_as_blocked() -> bool:
            assert not office.connects("app", DATABASE, 6379)
            return row.count() > 0

        until(is_listed_as_blocked, "the web UI lists the blocked connection")
        button(row, "Allow this traffic").click()
        expect(page.get_by_role("dialog")).to_contain_text("so the rule also applies to db2:eth0")
        submit_form(page, {})
        office.wait_until_open("app", DATABASE, 6379)
        assert not office.connects("db2", DATABASE, 6379)
    rule = '    - {direction: in, action: allow, protocol: tcp, ports: 6379, from: {interface: "app:eth0"}}\n'
    office.expect_export((POSTGRES_RULE, POSTGRES_RULE + rule))


def add_a_network_with_dhcp(office: Office) -> None:
    page = office.page
    show(page, "networks")
    button(page, "Add network").click()
    field(page, "Name").fill("guests")
    field(page, "Let VMs join the network in libvirt").uncheck()
    submit_form(page, {"Subnets": "10.3.0.0/24", "Router": "edge", "Serve DHCP and DNS": True})
    expect(rows(page, "Networks").filter(has_text="guests")).to_contain_text("10.3.0.0/24")

    # A standalone node is not part of the file.
    office.run(f"""
        file=$(mktemp --suffix=.yaml); echo '{GUEST_NODE}' >$file
        vswitchctl node set office guest $file; rm $file
    """)
    lease = office.run("ip netns exec guest busybox udhcpc -i eth0 -n -q -s /bin/true -t 60 -T 1 2>&1")
    assert "lease of 10.3.0.11 obtained from 10.3.0.1" in lease
    with listen(office.namespaces / "db1", DATABASE, 5432):
        office.wait_until_open("guest", DATABASE, 5432)
    wan = "  wan: {subnets: 198.51.100.0/24, gateway: 198.51.100.2}\n"
    guests = "  guests: {subnets: 10.3.0.0/24, gateway: 10.3.0.1, dhcp: true}\n"
    office.expect_export((wan, wan + guests), ("[web, db]", "[web, db, guests]"))


def forward_a_port(office: Office) -> None:
    assert not office.connects("provider", NAT_ADDRESS, 7007)
    show(office.page, "routers/nat")
    answers = {"Outside port": "7007", "Target": office.server, "Target port": str(ECHO_PORT)}
    change_with_form(office.page, "Add port forward", {**answers})
    office.wait_until_open("provider", NAT_ADDRESS, 7007)
    with connect(office.namespaces / "provider", NAT_ADDRESS, 7007) as connection:
        assert_echoes(connection, "the forward leads to web1")
    office.expect_export(("this address.\n", f"this address.\n{_forward(office)}"))


def undo_the_last_change(office: Office) -> None:
    show(office.page, "history")
    button(office.page, "Undo the last change").click()
    roll_back(office.page)
    office.wait_until_closed("provider", NAT_ADDRESS, 7007)
    with listen(office.namespaces / "db1", DATABASE, 6379):
        office.wait_until_open("app", DATABASE, 6379)  # The earlier changes stay.
    office.expect_export((_forward(office), ""))


def _forward(office: Office) -> str:
    return f'    forwards:\n      - {{port: 7007, to: "{office.server}:{ECHO_PORT}"}}\n'


def do_everyday_tasks(office: Office) -> None:
    office.expect_export()
    for step in (allow_a_blocked_connection, add_a_network_with_dhcp, forward_a_port, undo_the_last_change):
        step(office)
