"""Ctrl-C stops `vswitchctl ui` without an error message, even if a request is open."""

import signal
import subprocess
import sys

import httpx

from tests.support.api.served_api import served_api
from vswitchctl.runtime.time_scale import scaled


def test_an_open_event_stream_causes_no_traceback() -> None:
    with served_api() as api:
        argv = [sys.executable, "-m", "vswitchctl.cli.main", "--socket", api.socket, "ui", "--no-browser"]
        with subprocess.Popen(argv, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as server:
            try:
                origin, key = server.stdout.readline().strip().split("/ui/#key=")
                headers = {"Authorization": f"Bearer {key}", "Accept": "text/event-stream"}
                with httpx.stream(
                    "GET", f"{origin}/api/v1/events", headers=headers, trust_env=False
                ) as reply:
                    assert reply.status_code == 200
                    server.send_signal(signal.SIGINT)
                    assert server.communicate(timeout=scaled(30))[1].strip() == ""
            finally:
                server.kill()
