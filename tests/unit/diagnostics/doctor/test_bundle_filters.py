"""What a bundle takes from the logs and the settings, and how it keeps to its size."""

import json
import logging
import sys
from pathlib import Path

import pytest

from vswitchctl.cli.bundle.folder import Folder
from vswitchctl.diagnostics.doctor.bundle import logs
from vswitchctl.diagnostics.doctor.bundle.log_lines import from_daemon, from_journal, from_open_vswitch
from vswitchctl.diagnostics.doctor.bundle.redaction import redact
from vswitchctl.diagnostics.doctor.bundle.report import SHARED_SETTINGS
from vswitchctl.features.acl import packet_log
from vswitchctl.runtime.logs import JOURNAL_TEXT, TEXT, JsonLines, TextLines
from vswitchctl.settings import Settings

OVS = "2026-01-01T00:00:00.000Z|00001|"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("qemu+ssh://root:p@ss/w@hv1/system ends", "qemu+ssh://[removed]@hv1/system ends"),
        ("qemu+ext:///system?command=login", "qemu+ext:///system?[removed]"),
        ("https://me:a?b@hv1", "https://[removed]"),
        ("vsc_0123456789ab_short", "[removed]"),
        ("run --password='a b' now", "run --password=[removed] now"),
        ("key " + "a" * 43 + "=", "key [removed]"),
        ("ab" * 32, "[removed]"),
        ("a -----BEGIN EC PRIVATE KEY-----\nabc", "a [removed]"),
    ],
)
def test_a_secret_is_removed(text: str, expected: str) -> None:
    assert redact(text) == expected


@pytest.mark.parametrize(
    "text",
    [
        "qemu:///system",
        "/usr/lib/vswitchctl/lib/site-packages/vswitchctl/diagnostics/telemetry/journal_file.py",
        "ct_label=0xffffffffffffffffffffffffffffffff,actions=load:0x1->NXM_NX_REG0[]",
        "the token 'monitoring' of VM 3f2504e0-4f89-11d3-9a0c-0305e82c3301",
    ],
)
def test_ordinary_text_stays(text: str) -> None:
    assert redact(text) == text


@pytest.mark.parametrize("formatter", [TextLines(TEXT), TextLines(JOURNAL_TEXT), JsonLines()])
def test_each_format_of_the_daemon_loses_the_same_parts(formatter: logging.Formatter) -> None:
    def filtered(logger: str, level: int, message: str) -> str:
        try:
            raise KeyError("private")
        except KeyError:
            record = logging.LogRecord(logger, level, "", 0, message, (), sys.exc_info())
        return "\n".join(filter(None, map(from_daemon, formatter.format(record).split("\n"))))

    kept = filtered("vswitchctl.reconcile", logging.ERROR, "bridge 'b' cannot parse b'private'")
    assert "ERROR vswitchctl.reconcile: bridge 'b' cannot parse [removed]" in kept
    assert "in filtered" in kept and "KeyError" in kept and "private" not in kept
    for logger, level in (
        ("vswitchctl.reconcile", logging.DEBUG),
        ("vswitchctl.audit", logging.INFO),
        (packet_log.LOG.name, logging.INFO),
        ("ovsdbapp.backend", logging.ERROR),
    ):
        assert "private" not in filtered(logger, level, "private")


@pytest.mark.parametrize("line", ["{", "{}", '{"time": 1', json.dumps({"message": "private"}), "private"])
def test_a_line_of_an_unknown_form_is_withheld(line: str) -> None:
    assert (from_daemon(line), from_journal(line), from_open_vswitch(line)) == (None, None, None)


def test_the_journal_keeps_the_daemon_and_systemd() -> None:
    start = "2026-01-01T00:00:00.000000+0000 hv1 "
    assert from_journal(start + "vswitchctl[7]: error: no certificate").endswith(" error: no certificate")
    assert from_journal(start + "systemd[1]: Stopped.").endswith(" systemd: Stopped.")
    assert from_journal(start + "dnsmasq-dhcp[9]: error: client name") is None


def test_open_vswitch_loses_its_transactions_and_command_lines() -> None:
    assert from_open_vswitch(OVS + "jsonrpc|DBG|params=private") is None
    assert from_open_vswitch(OVS + 'relay|WARN|syntax "private": bad') == OVS + "relay|WARN|[removed]"
    assert from_open_vswitch(OVS + "vsctl|INFO|Called as private") == OVS + "vsctl|INFO|[removed]"


def test_a_new_setting_needs_a_decision() -> None:
    assert set(SHARED_SETTINGS) == set(Settings.model_fields), "list the setting unless it can hold a secret"


def test_a_long_log_keeps_its_latest_whole_lines(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(logs, "MAX_LOG_BYTES", 100)
    monkeypatch.setattr(logs, "BOOTED", tmp_path / "absent")
    lines = [f"INFO vswitchctl.api: line {number}" for number in range(10)]
    (tmp_path / "daemon.log.1").write_text("\n".join(lines[:-1]) + "\n")
    (tmp_path / "daemon.log").write_bytes(b"\xff\n" + lines[-1].encode())
    read = logs.read_logs(Settings(state_dir=tmp_path, run_dir=tmp_path, system_ovs_rundir=tmp_path))
    assert (read["daemon"].lines, read["daemon"].cut, read["daemon"].withheld) == (tuple(lines[-3:]), True, 1)
    assert "No such file" in read["ovs-vswitchd"].error


def test_the_largest_files_are_cut_to_fit() -> None:
    folder = Folder("", 100)
    folder.add("flows", (f"{number:09}" for number in range(10**9)))
    folder.add_latest("log", (f"{number:09}" for number in range(100)))
    folder.add("settings", ["a" * 19])
    folder.trim()
    assert {name: (file.size, file.is_cut) for name, file in folder.files.items()} == {
        "flows": (40, True),
        "log": (40, True),
        "settings": (20, False),
    }
    assert folder.files["flows"].lines[0] == b"000000000\n"
    assert folder.files["log"].lines[-1] == b"000000099\n"
