"""Who may send a probe, through which interface, and what remains if the daemon dies meanwhile."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from playwright.sync_api import expect

from tests.support.browser import show
from tests.support.commands import inside, run
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.tokens import listen_on_tcp, viewer_client
from tests.support.daemon.web_ui import page_of
from tests.support.scenarios.probes import firewall, listen
from tests.support.waiting import until
from vswitchctl.client import Client

stack = fresh_stack

SITE = """
name: t
tenants: [red]
networks: {lan: {tenant: red, subnets: 10.1.0.0/24}}
nodes:
  br: {kind: bridge}
  web: {kind: namespace, tenant: red, bridge: br, interfaces: {eth0: {network: lan, ip: 10.1.0.10/24}}}
  db: {kind: namespace, tenant: red, bridge: br, interfaces: {eth0: {network: lan, ip: 10.1.0.20/24}}}
"""
PACKET = {"source": "web", "to": "db", "protocol": "tcp", "port": 80}


@pytest.fixture
def site(stack, tmp_path):
    (tmp_path / "t.yaml").write_text(SITE)
    stack.apply(tmp_path / "t.yaml")
    yield stack
    stack.cli("destroy", "t", "--yes")


def has_packets(count: int) -> bool:
    return f"packets {count} " in inside("nft", "list", "ruleset", namespace="db")


def test_only_an_operator_may_send_and_the_audit_log_names_it(site):
    address = listen_on_tcp(site)
    with firewall("db", "tcp dport 80 counter"):
        for options in ((), ("--tenant", "red")):
            with viewer_client(site, address, *options) as http:
                assert http.post("/trace", json=PACKET).json()["delivered"]
                assert http.post("/probes", json=PACKET).status_code == 403
        assert has_packets(0)
        secret = site.json("token", "create", "--role", "operator", "--name", "night-shift")["secret"]
        with viewer_client(site, address) as http:
            http.headers["Authorization"] = f"Bearer {secret}"
            assert http.post("/probes", json=PACKET).json()["probe"]["outcome"] == "refused"
        assert has_packets(1)
    assert 'night-shift" probed "t/web:eth0 tcp,' in site.log()


def test_the_python_client_and_the_web_ui_send_only_when_they_are_told_to(site, browser):
    with firewall("db", "tcp flags syn counter"), page_of(browser, site) as page:
        with Client(socket=site.run_dir / "api.sock") as client:
            assert client.trace(**PACKET).probe is None
            show(page, "path?from=web&to=db&protocol=tcp&port=80")
            section = page.get_by_role("region", name="Real packet")
            button = section.get_by_role("button", name="Send a real packet")
            expect(button).to_be_visible()
            assert has_packets(0)
            assert client.trace(**PACKET, send=True).probe.outcome == "refused"
        button.click()
        expect(section.locator(".verdict.bad")).to_contain_text("refuses port 80")
        with listen("db"):
            button.click()
            expect(section.locator(".verdict")).to_contain_text("a service listens on port 80 of db")
        show(page, "path?from=web&to=db&protocol=udp&port=80")
        expect(section).to_have_count(0)


def test_a_daemon_that_is_killed_during_a_probe_leaves_no_flow_and_no_socket(site):
    def read_flows() -> list[str]:
        return sorted(site.ofctl("--no-stats", "dump-flows", "br").splitlines())

    def count_watches() -> int:
        return run("ss", "-Hp0").count(f"pid={pid},")

    before, pid = read_flows(), site.daemon_pid()
    idle = count_watches()
    site.cli("trace", "web", "db", "--send")
    assert count_watches() == idle
    with firewall("db", "tcp dport 80 drop"), ThreadPoolExecutor() as threads:
        threads.submit(site.call, "trace", "web", "db", "--tcp", "80", "--send")
        until(lambda: count_watches() == idle + 2, "both ends are watched")
        site.kill_daemon()
    assert read_flows() == before and count_watches() == 0
    site.cli("up")
