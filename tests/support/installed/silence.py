"""Checks that the site test's hosts print no warning while they are healthy."""

import json
import re
from collections.abc import Collection, Iterator

from tests.support.documents import block
from tests.support.installed.host import Host
from tests.support.installed.site import Site

CHECKED_COMMAND = re.compile(r"vswitchctl (plan|apply|status|vm list|doctor)\b")
WARNING = re.compile(r"^(warning\b|Warning:|\S+: warning:|\S+ is in-sync:).*", re.MULTILINE)

# The file is exported, because a host that was installed again no longer has it.
EVERYDAY_COMMANDS = """
    vswitchctl status &
    vswitchctl vm list
    vswitchctl export shop >/root/exported.yaml 2>/dev/null
    vswitchctl plan /root/exported.yaml &
    wait
"""


def standing_warnings(host: Host) -> set[tuple[str, str, str]]:
    listed = json.loads(host.run("vswitchctl warning list --json"))["warnings"]
    return {(warning["code"], warning["object"], warning["state"]) for warning in listed}


def accept_the_clock(site: Site) -> None:
    """Follow docs/how-to/troubleshoot.md. The hosts share the clock of a machine that may have no NTP."""
    if any((code, state) == ("clock", "open") for code, _, state in standing_warnings(site.hv2)):
        site.hv2.run(block("sh", "vswitchctl warning list"))


def run_the_everyday_commands(site: Site) -> None:
    output = site.hv2.run(EVERYDAY_COMMANDS)
    assert all(text in output for text in ("Topologies", "Plan: ")), output


def unexpected_warnings(site: Site, expected: Collection[str] = ()) -> Iterator[str]:
    """Yield the warnings that commands have printed since the last call, unless they are expected."""
    for host in site.hypervisors:
        results = list(host.results)
        host.results.clear()
        for result in results:
            if not CHECKED_COMMAND.search(result.args):
                continue
            for match in WARNING.finditer(f"{result.stdout}\n{result.stderr}"):
                if not any(text in match[0] for text in expected):
                    yield f"{host.name}: {' '.join(result.args.split())[:80]}: {match[0]}"
