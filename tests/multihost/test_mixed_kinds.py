"""Allowance for 0.11.0: a host of that release and an upgraded one understand each other's link reports."""

from pathlib import Path

import pytest

from tests.support.lab.labs import Lab
from tests.support.lab.releases import installed
from tests.support.paths import TOPOLOGIES
from tests.support.releases import PREVIOUS_RELEASE
from tests.support.waiting import until


def test_both_releases_report_a_link_that_is_down(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    lab = Lab(TOPOLOGIES / "three-hosts.yaml")

    def event_kinds(host: str, query: str = "") -> dict[str, str]:
        events = lab.api(host, f"/events:latest{query}")
        return {event["host"]: event["kind"] for event in events if "held down" in event["message"]}

    def fault_kinds(host: str, kind: str) -> dict[str, str]:
        views = lab.api(host, f"/health?kind={kind}")
        return {view["host"]: view["kind"] for view in views if view["cause"].startswith("link:")}

    monkeypatch.setenv("PYTHONPATH", str(installed(tmp_path, PREVIOUS_RELEASE.commit)))
    monkeypatch.setenv("PYTHONSAFEPATH", "1")
    with lab.running():
        monkeypatch.undo()
        lab.run("hv1", "vswitchctl", "restart")
        until(lambda: lab.in_sync("hv1"), "hv1 is in sync")
        lab.run("hv1", "vswitchctl", "link", "down", "br-1", "br-2")
        until(lambda: len(event_kinds("hv1")) == 2, "both ends have recorded the event")
        for host in ("hv1", "hv2"):
            assert event_kinds(host) == {"hv1": "link.down", "hv2": "port.down"}
            assert event_kinds(host, "?kind=port.down") == {"hv1": "port.down", "hv2": "port.down"}
            assert fault_kinds(host, "tunnel") == {"hv1": "tunnel", "hv2": "tunnel"}
        assert fault_kinds("hv1", "link") == {"hv1": "link"}
