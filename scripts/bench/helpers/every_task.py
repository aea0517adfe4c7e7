"""List the tasks of the `everything` benchmark, and give a reason for each exemption.

The tasks name the objects of `seeded_site.py`, and the files that `running_site.py` writes. If a command, a
reading route or a method of the client is missing here, tests/unit/tooling/test_timed_tasks.py fails.
"""

from collections.abc import Callable

from vswitchctl.cli.show.catalog import CATALOG
from vswitchctl.client import Client

THEN = " && "
"""This joins the steps of a task. Each is timed alone, and together they leave the site as they found it."""

COMMANDS = (
    # Files
    "validate site.yaml",
    "validate site.yaml --failures",
    "compare site.yaml changed.yaml",
    "compare /dev/null site.yaml --markdown",
    "convert site.yaml --to json",
    "graph site.yaml",
    "graph site.yaml --format svg",
    "graph site --format graphml",
    "import graph graph.graphml",
    "import graph bridges.graphml --hosts",
    "import mininet --topo single,{endpoints}",
    "init first.yaml --force --template trunk --interface wan0",
    "export site",
    "schema",
    "version",
    "help --all",
    "completion bash",
    # Plans and history
    "plan site.yaml",
    "plan changed.yaml",
    "plan changed.yaml --impact",
    "plan changed.yaml --flows",
    "plan empty.yaml",
    "history site",
    "history site --impact 1",
    "history site --from t1-1 --to t1-2 --tcp 443",
    # Listings
    "status",
    "status 10.1.0.10",
    "show",
    *(f"show {noun}" for noun in CATALOG),
    "show interface t1-1",
    *(f"{noun} list" for noun in ("acl", "group", "node", "link", "host", "vm", "vpn", "warning", "token")),
    "vpn config t1-vpn1",
    "acl show site t1-a1",
    "group show site t1",
    "node show site t1-1",
    "acl record t1-5",
    "acl suggest t1-5",
    "acl clear-record t1-5",
    "acls",
    "vm networks",
    "migrations",
    "events",
    "flows",
    "flows --port t1-1:eth0",
    "macs",
    "meters",
    "meters --queues",
    "conns",
    "top --once",
    "doctor",
    "doctor --bundle bundle.tar.gz",
    "cluster status",
    "db status",
    # Packets
    "trace t1-1 t1-2 --tcp 443",
    "trace t1-1 t1-2 --send",
    "trace t1-vpn1 10.129.7.1 --tcp 443",
    "verify site",
    "verify site --from t1-1",
    "verify site --from t1-1 --to t1-2 --probe",
    "ping t1-1 t1-2",
    "exec t1-1 true",
    "capture t1-1 --seconds 1",
    # Changes
    "apply site.yaml --yes",
    "apply changed.yaml --yes --overwrite --confirm 600 && confirm site && rollback site --yes",
    "acl add site t1-a1 --tcp 25 --from t1-2 --yes && acl set site t1-a1 acl.yaml",
    "acl set site spare acl.yaml && acl remove site spare",
    "group set site spare group.yaml && group remove site spare",
    "node set site spare node.yaml && node remove site spare",
    "link down s1 s2 && link up s1 s2",
    "link down s2 s1 --silent && link up s2 s1",
    "vpn add spare --network t1 && vpn remove spare",
    "vpn new-key --tenant t1 --yes",
    "token create --role viewer --name spare && token revoke spare",
    "db backup backup.db && db restore backup.db --yes --force",
    "db daily-backup",
    "db compact",
    "restart",
    "destroy site --yes && plan site.yaml --flows && plan site.yaml --impact && apply site.yaml --yes --wait",
)

ROUTES = (
    *(
        f"GET /{path}"
        for path in """
        map caller traffic status health doctor doctor:report warnings protections metrics tokens
        top?window=0.1 events:latest operations/{operation} operations/{operation}/events
        topologies topologies:parts topologies:history topologies:schema topologies:starter
        topologies/site topologies/site:text topologies/site:file topologies/site/acls
        topologies/site:reachability?within=t1 topologies/site:verify?from=t1-1&to=t1
        topologies/site/history topologies/site/history/1 topologies/site/history/1/impact
        topologies/site/history:traffic?from=t1-1&to=t1-2
        topologies/site/nodes/t1-1 topologies/site/networks/t1 topologies/site/routers/t1
        topologies/site/acls/t1-a1 topologies/site/groups/t1 topologies/site/qos/t1
        topologies/site/acls:users topologies/site/acls:place?acl=t1-a1&direction=in
        topologies/site/forwards:rules?router=t1&to=t1-6:80&port=80
        health:objects map:ends?source=t1-1&to=t1-2
        hosts hosts:connectivity hosts/{host}/liveness hosts/{host}/maintenance
        bridges ports links links/site/s1/s2/hold nodes interfaces interfaces:short-names tenants networks
        portgroups subnets addresses routers routes nat groups qos meters queues macs
        acls acls:summary acls/names acls/log acl-audits/t1-5
        acl-audits:local?topology=site&interface=t1-5:eth0
        interfaces?endpoint=10.1.0.10 vpn-clients topologies/site/vpn-clients/t1-vpn1/config
        vms vms:networks migrations connections connections?limit=100
        flows flows?limit=100 flows?port=t1-1:eth0 flows/groups flows/ports
        stats/switches stats/flow/{dpid}
        """.split()  # noqa: SIM905  # A list would need a line for each path.
    ),
    "GET /flows?limit=100 as t1",
    "GET /connections?limit=100 as t1",
    "GET /interfaces as t1",
    "GET /map as t1",
    "POST /topologies:read < text",
    "POST /topologies:validate < changed",
    "POST /topologies:plan < changed",
    "POST /topologies/site:plan-destroy",
    "POST /topologies/site:edit < edits",
    "POST /topologies/site/nodes/spare:plan < node",
    "POST /topologies/site/nodes/t1-6:plan-delete",
    "POST /trace < trace",
    "POST /stats/flow/{dpid} < filter",
)
"""These are lines for `RunningSite.request`."""


def full_path(path: str) -> str:
    return path if path.startswith(("/metrics", "/stats/")) else f"/api/v1{path}"


def _use_small_topology(client: Client) -> None:
    with client.running("small.yaml"):
        pass


METHODS: dict[str, Callable[[Client], object]] = {
    "topologies": Client.topologies,
    "bridges": Client.bridges,
    "groups": Client.groups,
    "port_counters": Client.port_counters,
    "flows": Client.flows,
    "events": lambda client: next(client.events()),
    "graph": lambda client: list(client.graph("site").edges(data=True)),
    "vpn_clients": Client.vpn_clients,
    "plan": lambda client: client.plan("changed.yaml"),
    "trace": lambda client: client.trace("t1-1", "t1-2", protocol="tcp", port=443),
    "verify": lambda client: client.verify("site", source="t1-1", to="t1"),
    "ping": lambda client: client.ping("t1-1", "t1-2"),
    "run": lambda client: client.run("t1-1", "true"),
    "start": lambda client: client.start("t1-1", "true").wait(),
    "running": _use_small_topology,
    "apply": lambda client: client.apply("small.yaml"),
    "destroy": lambda client: client.destroy("small"),
    "link_down": lambda client: client.link_down("site", "s1", "s2"),
    "link_up": lambda client: client.link_up("site", "s1", "s2"),
    "add_vpn_client": lambda client: client.add_vpn_client("site", "spare", network="t1"),
    "remove_vpn_client": lambda client: client.remove_vpn_client("site", "spare"),
}

METHOD_SEQUENCES = ("apply && destroy", "link_down && link_up", "add_vpn_client && remove_vpn_client")

MAY_BE_SLOW = ("verify site", "verify site --from t1-1 --to t1-2 --probe")
"""These verify a whole site or send probes, so the limit for the usual size does not apply."""

_REASONS = {
    "It needs libvirt, and `full-host` and `migration` measure hosts with VMs.": (
        *("adopt", "import libvirt", "import hosts", "migrate", "evacuate"),
        *("vm address", "vm attach", "vm detach", "vm release"),
        *("GET /vms:discover", "GET /vms:adoptable", "GET /vms:adoption"),
        *("GET /migrations/{migration}", "GET /connections/leaving"),
    ),
    "It changes the members or the certificates of a cluster, and reads no topology.": (
        *("cluster init", "cluster invite", "cluster join", "cluster set-address", "cluster remove"),
        *("db init", "db join", "db leave", "db upgrade", "host forget", "token invite"),
        *("pki init", "pki issue", "pki rotate", "pki show", "POST /hosts:announce"),
    ),
    "It needs a second host, and does the same work as GET /hosts/{name}/maintenance.": (
        "cluster maintenance",
    ),
    "It changes one row, after the work of GET /warnings.": ("warning accept", "warning withdraw"),
    "It starts or stops the daemon, as `restart` does.": ("up", "down", "run", "sandbox"),
    "It changes the services of the computer.": ("service install", "service uninstall"),
    "It manages a lab, whose start `site` measures.": (
        *("lab up", "lab down", "lab exec", "lab shell", "lab ui"),
        *("lab status", "lab list", "lab fail", "lab heal"),
    ),
    "It runs until it is stopped.": ("ui", "GET /events", "GET /trace/live"),
    "It concerns a user's app, which `packet-ins` measures.": (
        *("app run", "Client.app_exceptions", "Client.app_url", "Client.wait_for_links"),
    ),
    "Only a daemon sends it, for a trace or a capture.": (
        *("POST /trace/switch", "POST /trace/lookup", "POST /captures:stop"),
    ),
    "It is always refused.": ("PUT /stats/{kind}/{path}", "DELETE /stats/{kind}/{path}", "POST /stats/role"),
}

EXEMPT = {name: reason for reason, names in _REASONS.items() for name in names}
