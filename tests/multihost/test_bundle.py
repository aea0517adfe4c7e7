"""`doctor --bundle` in a cluster that is being upgraded, and that loses its quorum and a daemon."""

import os
import signal
from pathlib import Path

import pytest

from tests.support.bundles import Bundle
from tests.support.lab.labs import Lab
from tests.support.lab.releases import installed
from tests.support.paths import TOPOLOGIES
from tests.support.releases import PREVIOUS_RELEASE
from tests.support.waiting import until


@pytest.mark.timeout(600)
def test_a_bundle_has_all_reachable_hosts_and_names_the_rest(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    lab = Lab(TOPOLOGIES / "three-hosts.yaml")

    def collect(name: str) -> Bundle:
        lab.run("hv1", "vswitchctl", "doctor", "--bundle", str(tmp_path / name))
        return Bundle(tmp_path / name)

    def hosts_with(bundle: Bundle, name: str) -> list[str]:
        return [host for host in ("hv1", "hv2", "hv3") if bundle.files.get(f"hosts/{host}/{name}")]

    monkeypatch.setenv("PYTHONPATH", str(installed(tmp_path, PREVIOUS_RELEASE.commit)))
    monkeypatch.setenv("PYTHONSAFEPATH", "1")
    with lab.running():
        monkeypatch.undo()
        for host in ("hv1", "hv2"):
            lab.run(host, "vswitchctl", "restart")
        bundle = collect("mixed")
        for name in ("host.jsonl", "status.json", "doctor.jsonl", "events.jsonl", "flows.jsonl"):
            assert hosts_with(bundle, name) == ["hv1", "hv2", "hv3"], bundle.contents
        assert hosts_with(bundle, "logs/daemon.log") == ["hv1", "hv2", "hv3"]

        lab.ok("fail", "host", "hv3")
        os.kill(lab.machine("hv2").processes()["db"], signal.SIGSTOP)
        until(lambda: not lab.succeeds("hv1", "vswitchctl", "db", "status"), "hv1 has lost the quorum")
        assert "cannot reach a majority" in lab.output("hv1", "vswitchctl", "db", "daily-backup")
        bundle = collect("without-quorum")
        for name in ("logs/intent.log", "flows.jsonl"):
            assert hosts_with(bundle, name) == ["hv1", "hv2"], bundle.contents
        assert "hosts/hv3/*" in bundle.contents["missing"]
        assert "the last attempt failed" in bundle.files["hosts/hv1/doctor.jsonl"]

        lab.ok("fail", "daemon", "hv1")
        lab.ok("fail", "db", "hv1")
        bundle = collect("without-daemon")
        for name in ("logs/daemon.log", "events.jsonl", "flows.jsonl"):
            assert hosts_with(bundle, name) == ["hv1", "hv2"], bundle.contents
        assert "hosts/hv3/*" in bundle.contents["missing"]
