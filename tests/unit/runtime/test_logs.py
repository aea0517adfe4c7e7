"""The daemon's log as JSON lines: one object a line, with what it is about."""

import ast
import json
import logging
import sys
from typing import Any, TypeGuard

from tests.support.paths import ROOT
from vswitchctl.runtime.logs import JsonLines


def line(message: str, *arguments: object, extra: dict[str, Any] | None = None, error: bool = False) -> Any:
    try:
        raise ValueError("two\nlines")
    except ValueError:
        info = sys.exc_info() if error else None
    record = logging.getLogger("vswitchctl.test").makeRecord(
        "vswitchctl.test", logging.WARNING, "file", 1, message, arguments, info, extra=extra
    )
    record.created = 0.25
    text = JsonLines().format(record)
    assert "\n" not in text
    return json.loads(text)


def test_a_line_says_when_how_bad_who_and_what() -> None:
    assert line("port %s: %s", "p1", 'a "name"\nand more') == {
        "time": "1970-01-01T00:00:00.250Z",
        "level": "WARNING",
        "logger": "vswitchctl.test",
        "message": 'port p1: a "name"\nand more',
    }


def test_what_it_is_about_is_said_where_it_is_known() -> None:
    about = {"topology": "t", "entity": "nodes/a", "bridge": "", "operation": "12ab", "private": "x"}
    found = line("it failed", extra=about)
    assert {name: found[name] for name in found.keys() - {"time", "level", "logger", "message"}} == {
        "topology": "t",
        "entity": "nodes/a",
        "operation": "12ab",
    }


def test_a_traceback_is_one_text() -> None:
    assert line("a defect", error=True)["traceback"].endswith("ValueError: two\nlines")


OF_NOTHING = {
    "the background task '%s' failed with an internal error and will be retried",
    "libvirt network '%s' was not deleted, because these VMs still use the network: %s",
    "cannot delete libvirt network '%s': %s",
    "cannot reconcile now: %s",
    "the process that relays the connections to controllers has died",
    "loaded the nftables table %s, which forwards through %s",
    "cannot save the latest entries of the audit records: %s",
    "compiling the underlay failed, so the daemon tries again",
    "a defect in vswitchctl stopped the reconcile loop of switch %s",
    "the background task '%s' failed and will be retried: %s",
    "cannot read the intent database, so the ACL log uses the cached rules: %s",
    "cannot check the switches for faults: %s",
    "cannot restore the nftables table that keeps the TAP devices of VMs out of Linux bridges: %s",
    (
        "the nftables table 'bridge vswitchctl' was deleted, and the daemon restored it. While the "
        "daemon is stopped, this table isolates the TAP devices of VMs from Linux bridges"
    ),
    "the daemon is exiting, because a bug crashed the reconciliation loop",
    (
        "the daemon is stopping, but has not finished applying the current changes. The daemon will "
        "apply the remaining changes at its next start"
    ),
    "the host uses the uplink %s directly, without Open vSwitch, until the intent database replies",
    "to protect the host's IP stack, vswitchctl added a filter to these devices: %s",
    "%s: %s. The loop has made no progress for %.0f seconds. The stack traces follow:\n%s",
    "set the MTU of device %s to %d",
    "cannot update %s: %s",
    "cannot update %s because of an internal error",
    "%s: the reconcile loop no longer hangs",
    "host %s keeps its VMs: %s",
    "this host cannot boot without the intent database: %s",
    "the intent database has replied, and its topologies replace the saved topologies",
    "restored the saved topologies: %s",
    "host %s did not list its VMs: %s",
    "created the WireGuard key %s",
    "this host runs as '%s', and has given up the name '%s'",
    "this host keeps the name '%s', although the system's host name is '%s'. To change the name, set 'host' "
    "in the settings",
    "after the change of this host's name: %s",
    "cannot write %s, so %s: %s",
    "cannot read the NAT connections of host %s: %s",
    "cannot read the earlier events from %s: %s",
    "cannot save the events in %s, so a restart would lose the latest ones: %s",
    "no gateway is handed over, because systemd does not say whether the host stops: %s",
    "cannot renew the certificate %s: %s",
    "renewed the certificate %s until %s",
    "installed the libvirt hook %s, and reloaded libvirt",
    "cannot delete %s",
}
"""What is logged where entities and bridges are dealt with, and is about none of them."""


def test_lines_say_which_entity_or_bridge_they_are_about() -> None:
    packages = (
        "vswitchctl",
        "vswitchctl/runtime",
        "vswitchctl/features/**",
        "vswitchctl/diagnostics/capture",
        "vswitchctl/diagnostics/traffic",
        "vswitchctl/hosts/recovery",
        "vswitchctl/daemon",
        "vswitchctl/diagnostics/flows",
        "vswitchctl/diagnostics/inventory",
        "vswitchctl/changes",
        "vswitchctl/reconcile",
        "vswitchctl/reconcile/remote",
        "vswitchctl/diagnostics/telemetry",
        "vswitchctl/diagnostics/tracing",
        "vswitchctl/diagnostics/verification",
        "vswitchctl/vms/**",
        "vswitchctl/drivers/openflow",
        "openflow_apps",
    )
    files = [file for package in packages for file in sorted(ROOT.glob(f"{package}/*.py"))]
    assert all(any(ROOT.glob(f"{package}/*.py")) for package in packages)
    calls = [call for file in files for call in ast.walk(ast.parse(file.read_text())) if logs(call)]
    bare = [call for call in calls if "extra" not in {keyword.arg for keyword in call.keywords}]
    assert len(calls) > len(bare) + 10
    messages = [call.args[1 if call.func.attr == "log" else 0] for call in bare]
    assert set(map(ast.literal_eval, messages)) == OF_NOTHING


def logs(node: ast.AST) -> TypeGuard[ast.Call]:
    called = node.func if isinstance(node, ast.Call) else None
    return isinstance(called, ast.Attribute) and ast.unparse(called.value) == "LOG"
