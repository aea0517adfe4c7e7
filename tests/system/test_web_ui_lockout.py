"""A change that cuts the browser's own connection is rolled back, and the web UI then says so."""

import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import urlsplit

from playwright.sync_api import expect

from tests.support.browser import FAILED_REQUEST, RECOVERY_TIMEOUT_MS, chromium, open_page, served_ui, show
from tests.support.browser_editor import button, editor, preview, replace_text
from tests.support.daemon.stack import Stack

SITE = """\
name: shop
networks:
  lan: {subnets: 10.1.0.0/24}
nodes:
  br0: {kind: bridge}
  me: {kind: host-port, bridge: br0, interfaces: {me0: {network: lan, ip: 10.1.0.1/24, acls: admin}}}
  laptop: {kind: namespace, bridge: br0, interfaces: {eth0: {network: lan, ip: 10.1.0.2/24}}}
acls:
  admin:
    - {direction: in, action: allow, protocol: tcp}
"""

# This program stands for one half of 'ssh -L'. It ends when its standard input is closed.
RELAY = """
import asyncio, sys
own, target, port = sys.argv[1:]
async def copy(reader, writer):
    while data := await reader.read(65536):
        writer.write(data)
    writer.close()
async def relay(reader, writer):
    far_reader, far_writer = await asyncio.open_connection(target, port)
    await asyncio.gather(copy(reader, far_writer), copy(far_reader, writer), return_exceptions=True)
async def main():
    await asyncio.start_server(relay, own, port)
    print(flush=True)
    await asyncio.to_thread(sys.stdin.read)
asyncio.run(main())
"""


@contextmanager
def relay(own: str, target: str, port: str, *prefix: str) -> Iterator[int]:
    argv = [*prefix, sys.executable, "-c", RELAY, own, target, port]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout.readline()
        yield process.pid


def test_the_timer_ends_a_lockout(stack: Stack, tmp_path: Path) -> None:
    (tmp_path / "shop.yaml").write_text(SITE)
    stack.apply(tmp_path / "shop.yaml")
    with served_ui("ui", env=stack.env) as link:
        port = str(urlsplit(link).port)
        with (
            relay("10.1.0.1", "127.0.0.1", port),
            relay("127.0.0.1", "10.1.0.1", port, "ip", "netns", "exec", "laptop") as laptop,
            chromium(network_of=laptop) as browser,
            open_page(browser, link, expected=[FAILED_REQUEST]) as page,
        ):
            show(page, "edit/shop")
            replace_text(page, SITE.replace("allow", "deny"))
            dialog = preview(page)
            dialog.get_by_label("Confirmation timer").select_option("1")
            button(dialog, "Apply").click()
            expect(page.locator("#health.bad")).to_contain_text("unknown")
            page.keyboard.press("Escape")
            expect(page.get_by_text("was not confirmed in time")).to_be_visible(
                timeout=2 * RECOVERY_TIMEOUT_MS
            )
            expect(page.locator("#health:is(.ok, .warn)")).to_be_visible(timeout=RECOVERY_TIMEOUT_MS)
            expect(editor(page)).to_be_visible()
    assert stack.get("/topologies/shop:file")["text"] == SITE
    assert (
        "action: deny"
        in stack.call(
            "export", "shop", "--generation", str(stack.get("/topologies")[0]["generation"] - 1)
        ).stdout
    )
