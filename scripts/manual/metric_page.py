"""Generate the reference of the metrics from their declarations in the code."""

from __future__ import annotations

from markup import escape, page, table

from vswitchctl.diagnostics.telemetry.metric_families import FAMILIES
from vswitchctl.diagnostics.telemetry.rates import CACHE_INTERVAL
from vswitchctl.runtime.plurals import counted

SOURCE = "vswitchctl/diagnostics/telemetry/metric_families.py or scripts/manual/metric_page.py"

INTRODUCTION = """\
Each daemon exports the following Prometheus metrics for its own host.
[How to monitor a site](../how-to/monitor.md) shows how to collect them and set up alerts."""

NAMES = """\
Names describe traffic from the view of the switch, so a packet that a VM sends increases the `receive`
counter of its port.

The label `entity` names an object of the topology, such as `links/web1:eth0--br-a`, and its time series end
when you delete the object. The label `tenant` is empty for an object that has no tenant or several, such as a
port between two bridges or a shared ACL."""

COUNTERS = f"""\
A host counts a VM's traffic only while the VM runs there, so add up all hosts to get the total. The daemon
caches the counters of a bridge for {counted(CACHE_INTERVAL, "second")}.

- The counters of a port start at 0 when the port is created, which also happens after a migration.
- The counters of an ACL rule cover all bridges of the host. They keep their values if a flow is created
    again or the daemon restarts.
- The counters of a tenant keep their values if a port is created again. After a restart of the daemon, they
    start from the totals of the existing ports."""


def metric_page() -> str:
    rows = [
        (f"`{family.name}`", family.kind, ", ".join(map("`{}`".format, family.labels)), escape(family.help))
        for family in FAMILIES
    ]
    paragraphs = [
        INTRODUCTION,
        "## List of metrics",
        table(("name", "type", "labels", "description"), rows),
        "## Names and labels",
        NAMES,
        "## Counters",
        COUNTERS,
    ]
    return page("Metrics", SOURCE, paragraphs)
