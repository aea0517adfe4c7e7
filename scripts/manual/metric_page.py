"""Generate the reference of the metrics from their declarations in the code."""

from markup import escape, page, table

from vswitchctl.diagnostics.telemetry.metric_families import FAMILIES
from vswitchctl.diagnostics.telemetry.rates import CACHE_INTERVAL
from vswitchctl.diagnostics.telemetry.sums import RETENTION
from vswitchctl.runtime.plurals import counted

SOURCE = "vswitchctl/diagnostics/telemetry/metric_families.py or scripts/manual/metric_page.py"

INTRODUCTION = """\
Each daemon exports the following Prometheus metrics for its own host.
[How to monitor a site](../how-to/monitor.md) shows how to collect them and set up alerts."""

NAMES = """\
The words `receive` and `transmit` describe traffic from the view of the switch, so a packet that a VM sends
increases the `receive` counter of its port. The label `direction` has the view of the VM, as in an ACL.

| Label | Meaning |
| --- | --- |
| `entity` | An object of the topology, such as `links/web1:eth0--br-a`. Its series end when you delete it. |
| `tenant` | It is empty for an object that has no tenant or several, such as a shared ACL. |
| `node`, `interface` | The VM, namespace or uplink, and its interface. They are the same on every host. |
| `started` | The Unix time at which the series began at zero on this host. |
| `tenant_id` | An ID that is the same on all hosts, and that a later tenant of the same name does not have. |
| `rule` | The position of a rule in its ACL. |
| `rule_id` | A hash of the rule without its description, which stays the same when the rule moves. |"""

COUNTERS = f"""\
A host counts a VM's traffic only while the VM runs there, so
[add up all hosts](../how-to/account-for-traffic.md) to get the total. The daemon caches the counters of a
bridge for {counted(CACHE_INTERVAL, "second")}.

The counters of a port start at 0 when its device is created, which also happens after a migration. Those of
interfaces, limits, tenants, ACL rules and NAT only grow until the host reboots, even if the daemon or Open
vSwitch restarts. Except for a rule's, they keep their final value for {counted(RETENTION / 60, "minute")}
after their object has left the host. A tenant's token gets only its own series of these."""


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
