"""The step of the site test that loads the web UI and the manual from the installed package."""

import httpx

from tests.support.installed.site import Site
from vswitchctl.web_ui.bundle import CHECKSUM_NAME, STATIC_DIRECTORY


def load_the_web_ui(site: Site) -> None:
    """The service sends every built file of the web UI, and replies to the web UI's first requests."""
    names = {path.name for path in STATIC_DIRECTORY.iterdir()} - {CHECKSUM_NAME}
    assert names >= {"index.html", "main.js", "main.css", "licenses.txt"}
    transport = httpx.HTTPTransport(uds=str(site.hv1.path("/run/vswitchctl/api.sock")))
    with httpx.Client(transport=transport, base_url="http://localhost", timeout=60) as client:
        for name in names:
            reply = client.get(f"/ui/{name}")
            assert reply.content == (STATIC_DIRECTORY / name).read_bytes(), name
            assert "default-src 'none'" in reply.headers["content-security-policy"]
        page = client.get("/manual/how-to/install.html")
        assert "<h1" in page.text and page.headers["content-security-policy"].startswith("sandbox ")
        assert client.get("/api/v1/caller").json()["role"] == "admin"
        assert {node["host"] for node in client.get("/api/v1/map").json()["nodes"]} >= {"hv1", "hv2", "hv3"}
