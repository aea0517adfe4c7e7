"""Chromium talks to the WebSocket routes of apps."""

import json
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import httpx
import pytest
from playwright.sync_api import Page

from tests.support.browser import chromium
from tests.support.daemon.stack import Stack
from tests.support.scenarios.ryu_apps import controller, free_port, until_listening

APP = """
from ryu.app import wsgi
from ryu.base.app_manager import RyuApp
from ryu.lib import hub

class Routes(wsgi.ControllerBase):
    @wsgi.websocket("app", "/echo")
    def echo(self, ws):
        for message in iter(ws.wait, None):
            ws.send(message)

    @wsgi.websocket("app", "/server")
    def server(self, ws):
        wsgi.WebSocketRPCServer(ws, self.data).serve_forever()

    @wsgi.websocket("app", "/client")
    def client(self, ws):
        client = wsgi.WebSocketRPCClient(ws)
        hub.spawn(lambda: ws.send(client.get_proxy().ask("name")))
        client.serve_forever()

    @wsgi.route("app", "/flood")
    def flood(self, request):
        self.parent.websocketmanager.broadcast("x" * 30_000_000)

class App(RyuApp):
    _CONTEXTS = {"wsgi": wsgi.WSGIApplication}

    def __init__(self, *args, wsgi, **kwargs):
        super().__init__(*args, **kwargs)
        wsgi.register(Routes, self)

    @wsgi.rpc_public
    def add(self, a, b):
        return a + b
"""

CONNECT = """path => new Promise(opened => {
    const inbox = window.inbox = [];
    window.ws = new WebSocket(`ws://${location.host}${path}`);
    ws.onopen = () => opened();
    ws.onmessage = ({data}) => inbox.push(data.size ?? data);
    ws.onclose = ({code}) => inbox.push(code);
})"""

HANDSHAKE = {
    "Host": "localhost",
    "Connection": "keep-alive, Upgrade",
    "Upgrade": "websocket",
    "Sec-WebSocket-Version": "13",
    "Sec-WebSocket-Key": "A" * 22 + "==",
}


@pytest.fixture(scope="module")
def home(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("home")


@pytest.fixture(scope="module")
def page(home: Path) -> Iterator[Page]:
    port = free_port()
    apps = ("ryu.app.ws_topology", "ryu.app.simple_switch_13", "--observe-links")
    with controller(home, {"app.py": APP}, *apps, "--wsapi-port", port), chromium() as browser:
        until_listening(home)
        page = browser.new_page()
        page.goto(f"http://127.0.0.1:{port}/")
        yield page
    assert "Traceback" not in (home / "output").read_text()


def receive(page: Page) -> Any:
    """Return the next text, the size of the next binary message, or the code of the closing."""
    return page.wait_for_function("() => inbox.shift()").json_value()


def ask(page: Page, text: str) -> Any:
    page.evaluate("text => ws.send(text)", text)
    return receive(page)


def test_messages_arrive_whole_up_to_a_limit(page: Page) -> None:
    page.evaluate(CONNECT, "/echo")
    assert ask(page, "€" * 100_000) == "€" * 100_000
    page.evaluate("ws.send(new Uint8Array(3))")
    assert receive(page) == 3
    page.evaluate("ws.close(4000)")
    assert receive(page) == 4000
    page.evaluate(CONNECT, "/echo")
    page.evaluate("ws.send(new Uint8Array((8 << 20) + 1))")
    assert receive(page) == 1009


def test_each_side_calls_methods_of_the_other(page: Page) -> None:
    page.evaluate(CONNECT, "/server")
    call = {"jsonrpc": "2.0", "id": 7, "method": "add", "params": {"a": 1, "b": 2}}
    assert json.loads(ask(page, json.dumps(call))) == {"jsonrpc": "2.0", "id": 7, "result": 3}
    batch = [call | {"method": "stop"}, call | {"params": [1]}, {"method": "add", "params": [1, 2]}, 5]
    replies = json.loads(ask(page, json.dumps(batch)))
    assert [reply["error"]["code"] for reply in replies] == [-32601, -32602, -32600]
    assert json.loads(ask(page, "{"))["error"]["code"] == -32700
    page.evaluate(CONNECT, "/client")
    request = json.loads(receive(page))
    assert (request["method"], request["params"]) == ("ask", ["name"])
    assert ask(page, json.dumps({"id": request["id"], "result": "Chromium"})) == "Chromium"


def test_neither_a_foreign_page_nor_a_deaf_client_can_harm_the_app(page: Page, home: Path) -> None:
    page.reload()
    with httpx.Client(base_url=page.url, trust_env=False, timeout=60) as http:
        assert http.get("/echo", headers=HANDSHAKE | {"Origin": "http://example.org"}).status_code == 403
        with socket.create_connection(("127.0.0.1", http.base_url.port)) as deaf:
            headers = "".join(f"{name}: {value}\r\n" for name, value in HANDSHAKE.items())
            deaf.sendall(f"GET /echo HTTP/1.1\r\n{headers}\r\n".encode())
            assert deaf.recv(12) == b"HTTP/1.1 101"
            http.get("/flood").raise_for_status()
    assert "its client does not read" in (home / "output").read_text()


def test_a_viewer_that_never_replies_follows_the_topology(page: Page, home: Path, stack: Stack) -> None:
    page.reload()
    page.evaluate(CONNECT, "/v1.0/topology/ws")
    bridge = {"kind": "bridge", "network": "lan", "controller": f"unix:{home}/.vswitchctl/app.sock"}
    nodes = {"s1": bridge | {"dpid": 1}, "s2": bridge | {"dpid": 2}}
    topology = {"name": "pair", "networks": {"lan": {}}, "nodes": nodes, "links": [{"ends": ["s1", "s2"]}]}
    (home / "pair.yaml").write_text(json.dumps(topology))
    stack.apply(home / "pair.yaml")
    calls = [json.loads(receive(page)) for _ in range(4)]
    assert [call["method"] for call in calls] == 2 * ["event_switch_enter"] + 2 * ["event_link_add"]
    assert {int(call["params"][0]["src"]["dpid"]) for call in calls[2:]} == {1, 2}
