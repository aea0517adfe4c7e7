"""Prometheus scrapes the daemon as the manual says, and the journal stores the priorities of its log."""

import json
import shutil
import subprocess
import sys
from contextlib import contextmanager, suppress

import httpx

from tests.support.alerts import CONFIGURATION, tool
from tests.support.commands import run
from tests.support.daemon.sharing import fresh_stack
from tests.support.waiting import until

stack = fresh_stack

PROBLEM_ALERTS = 'ALERTS{cause!=""}'

API, PROMETHEUS = "127.0.0.1:8443", "127.0.0.1:9090"


@contextmanager
def running(*argv):
    with subprocess.Popen(argv) as process:
        try:
            yield
        finally:
            process.terminate()


def query(expression):
    with suppress(httpx.HTTPError):
        reply = httpx.get(f"http://{PROMETHEUS}/api/v1/query", params={"query": expression}, trust_env=False)
        return [series["metric"] for series in reply.raise_for_status().json()["data"]["result"]]


def test_prometheus_raises_an_alert_with_the_files_of_the_package(stack, tmp_path):
    stack.cli("pki", "init")
    stack.cli("pki", "issue", "--here", "--address", "127.0.0.1")
    stack.env["VSWITCHCTL_API_LISTEN"] = API
    stack.cli("restart")
    directory = shutil.copytree(CONFIGURATION, tmp_path / "prometheus")
    shutil.copy(stack.state_dir / "pki/ca.crt", directory / "vswitchctl-ca.crt")
    stack.cli(
        "token",
        "create",
        "--role",
        "viewer",
        "--name",
        "prometheus",
        "--output",
        f"{directory}/vswitchctl.token",
    )
    file = directory / "prometheus.yml"
    file.write_text("global: {evaluation_interval: 1s}\n" + file.read_text().replace("192.0.2.10:8443", API))
    run(tool("promtool"), "check", "config", str(file))
    options = (
        f"--config.file={file}",
        f"--storage.tsdb.path={tmp_path}/data",
        f"--web.listen-address={PROMETHEUS}",
    )
    with running(tool("prometheus"), *options):
        until(lambda: query('up{job="vswitchctl"} == 1'), "Prometheus scrapes the daemon")
        assert query(PROBLEM_ALERTS) == []
        stack.state_dir.chmod(0o777)
        (alert,) = until(lambda: query(PROBLEM_ALERTS), "an alert is pending")
        assert (alert["alertname"], alert["instance"]) == ("VswitchctlProblemDown", API)
        assert alert["cause"].startswith("doctor:permissions:")


LOGGING = """
import logging, sys
from vswitchctl.runtime import logs
logs.set_up("DEBUG", sys.argv[1])
for level in ("DEBUG", "INFO", "WARNING", "CRITICAL"):
    logging.getLogger("test").log(getattr(logging, level), "text")
logging.getLogger("test").error("text", exc_info=ValueError("one\\n<6>two"))
"""

# The script gives journald empty directories, and sets JOURNAL_STREAM as systemd does for a service.
JOURNAL = """
set -e
for directory in /run /var/log /sys/fs/cgroup; do mount -t tmpfs tmpfs $directory; done
mkdir -p /run/systemd/journald.conf.d /sys/fs/cgroup/systemd
printf '%s\\n' '[Journal]' Storage=volatile ReadKMsg=no Audit= ForwardToWall=no \\
    >/run/systemd/journald.conf.d/test.conf
if [ ! -s /etc/machine-id ]; then
    systemd-id128 new >/run/machine-id
    mount --bind /run/machine-id /etc/machine-id
fi
SYSTEMD_LOG_TARGET=console /lib/systemd/systemd-journald &
until systemd-cat true 2>/dev/null; do kill -0 $!; sleep 0.1; done
twice='export JOURNAL_STREAM=$(stat -L -c %d:%i /proc/self/fd/2); "$@"; "$@" 2>/run/file'
systemd-cat -t test sh -c "$twice" - "$@"
until journalctl -q -t test | grep -q two; do sleep 0.1; done
journalctl -t test -o json
head -1 /run/file
"""


def log_to_journal(form):
    """Return the priority and the text of each entry, and the first line that a redirected child wrote."""
    unshare = "unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"
    *lines, redirected = run(
        *unshare, "sh", "-c", JOURNAL, "-", sys.executable, "-c", LOGGING, form
    ).splitlines()
    return [(int(entry["PRIORITY"]), entry["MESSAGE"]) for entry in map(json.loads, lines)], redirected


def test_the_journal_gets_the_priority_of_each_line_and_no_second_timestamp():
    entries, redirected = log_to_journal("text")
    assert entries == [
        (7, "DEBUG test: text"),
        (6, "INFO test: text"),
        (4, "WARNING test: text"),
        (2, "CRITICAL test: text"),
        (3, "ERROR test: text"),
        (3, "  ValueError: one"),
        (3, "  <6>two"),
    ]
    assert redirected[:4].isdecimal() and redirected.endswith(" DEBUG test: text")


def test_json_lines_in_the_journal_have_a_priority_and_stay_json():
    entries, _ = log_to_journal("json")
    levels = [(priority, json.loads(text)["level"]) for priority, text in entries]
    assert levels == [(7, "DEBUG"), (6, "INFO"), (4, "WARNING"), (2, "CRITICAL"), (3, "ERROR")]
