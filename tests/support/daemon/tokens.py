"""Reach a daemon as a remote viewer does, over TLS and with a token."""

import socket
import ssl

import httpx

from tests.support.daemon.stack import Stack


def listen_on_tcp(stack: Stack) -> str:
    """Restart the daemon with its API on a free port of the loopback device, and return that address."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    stack.cli("pki", "init")
    stack.cli("pki", "issue", "--here")
    stack.env["VSWITCHCTL_API_LISTEN"] = address
    stack.cli("down")
    stack.cli("up")
    return address


def viewer_client(stack: Stack, address: str, *options: str) -> httpx.Client:
    """Return a client with a new viewer token. The options are those of `token create`."""
    secret = stack.json("token", "create", "--role", "viewer", *options)["secret"]
    context = ssl.create_default_context(cafile=stack.state_dir / "pki" / "ca.crt")
    headers = {"Authorization": f"Bearer {secret}"}
    return httpx.Client(base_url=f"https://{address}/api/v1", verify=context, headers=headers, timeout=60)
