"""The questions for each command and route, and the reasons why the others are not asked.

A question is a command line, or a method with a path. `{web}` and `{db}` stand for any spelling of that VM.
An answer is compared whole, unless the question narrows it. Narrow it only to leave out the origin.
"""

from collections.abc import Mapping
from typing import Any, NamedTuple

from tests.support.twins.design import VM_ORIGINS, Origin


class Question(NamedTuple):
    """`only` and `where` select the fields and the rows of an answer, and `without` omits fields anywhere.

    A question that `needs_rules` is not asked about the open file.
    """

    text: str
    only: str = ""
    without: str = ""
    where: Mapping[str, str] = {}
    body: Any = None
    origins: tuple[Origin, ...] = tuple(Origin)
    needs_rules: bool = False
    is_refused: bool = False

    @property
    def is_route(self) -> bool:
        return self.text.startswith(("GET ", "POST "))


Q = Question

_IN_LIBVIRT = (Origin.JOINED, Origin.ADOPTED)
"""Only these have a libvirt network with port groups."""

_VMS = VM_ORIGINS
"""A question leaves out the clients if its answer has the node's kind, its device or its port security."""

_HOW_IT_JOINED = "joined joined_vms later_vms involved portgroup description domain type addresses_from"
_HOW_IT_JOINED += " dns_name"
"""An adopted guest tells libvirt its DNS name, whereas our own service names a guest after its VM."""

_SIZES = "nodes links networks ports flows"
"""These count the machinery too."""

_CAUSES = "summary changes more"
"""The same change edits a port group in one file, and each node in another."""

_WAY_OUT = "nat outside routes health health_reason"
"""These describe the transit network and the gateway's checks, which an idle router does not have."""

_TRANSIT = "outside address"
_GUESTS = {"kind": "vm-interface"}
_VERDICT = "source to delivered"
_TRACE = {"source": "{web}", "to": "{db}", "protocol": "tcp", "port": 80}

# fmt: off
COMMANDS = (
    Q("status", only="problems"),
    Q("doctor", only="level code", needs_rules=True),
    Q("warning list", needs_rules=True),
    Q("show topologies", without=_SIZES, needs_rules=True),
    Q("show hosts", only="status health applied", needs_rules=True),
    Q("show tenants", needs_rules=True),
    Q("show networks", without=_WAY_OUT),
    Q("show network office", without=f"{_HOW_IT_JOINED} {_WAY_OUT} portgroups", origins=_VMS),
    Q("show routers", without=_WAY_OUT),
    Q("show router edge", without=_WAY_OUT),
    Q("show vms", without=f"{_HOW_IT_JOINED} source", needs_rules=True, origins=_VMS),
    Q("show nics", without=f"{_HOW_IT_JOINED} source", needs_rules=True, origins=_VMS),
    Q("show {web}", without=f"{_HOW_IT_JOINED} source", needs_rules=True, origins=_VMS),
    Q("show nodes", without=_HOW_IT_JOINED, needs_rules=True, origins=_VMS),
    Q("show interfaces", without=_HOW_IT_JOINED, origins=_VMS),
    Q("show acls", needs_rules=True),
    Q("show acl vms", without=f"{_HOW_IT_JOINED} portgroups", origins=_VMS),
    Q("show rules", needs_rules=True),
    Q("show groups", needs_rules=True),
    Q("show portgroups", origins=_IN_LIBVIRT),
    Q("show qos", needs_rules=True),
    Q("show nat", without=_TRANSIT),
    Q("show routes"),
    Q("show subnets", without=_WAY_OUT, needs_rules=True),
    Q("show addresses office", only="address mac"),
    Q("show leases", origins=_VMS),
    Q("show bridges", without=_SIZES, needs_rules=True),
    Q("show ports", needs_rules=True, origins=_VMS),
    Q("show links", needs_rules=True, origins=_VMS),
    Q("show health", where=_GUESTS, needs_rules=True, origins=_VMS),
    Q("graph", only="links", without="key order", needs_rules=True, origins=_VMS),
    Q("acl list", needs_rules=True),
    Q("acl show office vms", needs_rules=True),
    Q("acl record {web}", is_refused=True, needs_rules=True),
    Q("acl suggest {web}", is_refused=True, needs_rules=True),
    Q("acls", needs_rules=True),
    Q("group list", needs_rules=True),
    Q("group show office front", needs_rules=True),
    Q("node list", without=_HOW_IT_JOINED, needs_rules=True, origins=_VMS),
    Q("node show office web", without=_HOW_IT_JOINED, origins=_VMS),
    Q("link list", needs_rules=True, origins=_VMS),
    Q("host list", only="status health applied", needs_rules=True),
    Q("vm list", without=f"{_HOW_IT_JOINED} source", needs_rules=True, origins=_VMS),
    Q("vm networks", only="name active topology problem", origins=_IN_LIBVIRT, needs_rules=True),
    Q("validate {file}", only="valid findings", needs_rules=True),
    Q("plan {file}", only="declared changes interruptions"),
    Q("plan {next_file}", only="declared", without=_HOW_IT_JOINED, needs_rules=True),
    Q("history office --from {web} --to {db} --tcp {denied}",
      without=f"{_HOW_IT_JOINED} {_CAUSES} reason line", needs_rules=True),
    Q("verify --from {web} --to {db}", only="differences blocked outside", without="address",
      needs_rules=True),
    Q("trace {web} {db} --tcp {denied}", only=f"{_VERDICT} sentence", needs_rules=True),
    Q("trace {db} {web} --tcp 80 --send", only=f"{_VERDICT} probe", needs_rules=True),
    Q("trace outside {web} --tcp {published}", only=f"{_VERDICT} sentence", needs_rules=True),
    Q("trace {web} mirror.example --icmp", only=_VERDICT),
    Q("trace {web} nothing.example", is_refused=True),
    Q("ping {web} {db} --count 1", needs_rules=True),
    Q("capture {web} --seconds 0.1 vlan", without="id", needs_rules=True, origins=_VMS),
    Q("conns {web} --port 7 --state ESTABLISHED", only="interface direction acls", needs_rules=True),
    Q("flows --port {web} --table qos_from", only="entity", needs_rules=True),
    Q("macs", where={"kind": "declared", "bridge": "ovs-office"}, needs_rules=True, origins=_VMS),
    Q("meters", without="id", needs_rules=True),
    Q("top --once --interval 0.1", needs_rules=True, origins=_VMS),
)

ROUTES = (
    Q("GET /map", without="tier column", origins=_VMS),
    Q("GET /map:ends?source={web}&to={db}"),
    Q("GET /status", only="problems"),
    Q("GET /warnings"),
    Q("GET /doctor", only="level code", needs_rules=True),
    Q("GET /health", where=_GUESTS, origins=_VMS),
    Q("GET /health:objects", only="objects", without="reports", needs_rules=True, origins=_VMS),
    Q("GET /hosts", only="status problems applied"),
    Q("GET /topologies", without=_SIZES),
    Q("GET /topologies:parts"),
    Q("GET /topologies/office", only="entities"),
    Q("GET /topologies/office:reachability", only="traffic", needs_rules=True, origins=_VMS),
    Q("GET /topologies/office:verify", only="differences blocked outside", without="address"),
    Q("GET /topologies/office/networks/office", only="portgroups", origins=_IN_LIBVIRT),
    Q("GET /topologies/office/routers/edge"),
    Q("GET /topologies/office/nodes/web", without=_HOW_IT_JOINED, origins=_VMS),
    Q("GET /topologies/office/acls"),
    Q("GET /topologies/office/acls/vms"),
    Q("GET /topologies/office/acls:users", origins=_IN_LIBVIRT),
    Q("GET /topologies/office/acls:place?acl=vms&direction=in"),
    Q("GET /topologies/office/forwards:rules?router=edge&to=office/db&port=80"),
    Q("GET /topologies/office/groups/front", needs_rules=True),
    Q("GET /topologies/office/qos/slow", needs_rules=True),
    Q("GET /topologies:history", without=_CAUSES),
    Q("GET /topologies/office/history", without=_CAUSES),
    Q("GET /topologies/office/history/2/impact", only="declared", without="traffic", origins=_IN_LIBVIRT,
      needs_rules=True),
    Q("GET /topologies/office/history:traffic?from=203.0.113.5&to={web}&protocol=tcp&port=80",
      without=f"{_HOW_IT_JOINED} {_CAUSES}"),
    Q("POST /topologies:validate", body="{document}", only="valid findings"),
    Q("POST /topologies:plan", body="{document}", only="declared changes interruptions"),
    Q("GET /bridges", without=_SIZES),
    Q("GET /ports", origins=_VMS),
    Q("GET /links", origins=_VMS),
    Q("GET /nodes", without=_HOW_IT_JOINED, origins=_VMS),
    Q("GET /interfaces", without=_HOW_IT_JOINED, origins=_VMS),
    Q("GET /interfaces:short-names", origins=_VMS),
    Q("GET /networks"),
    Q("GET /portgroups", origins=_IN_LIBVIRT),
    Q("GET /subnets"),
    Q("GET /addresses", only="address mac"),
    Q("GET /tenants"),
    Q("GET /routers", without=_WAY_OUT),
    Q("GET /routes"),
    Q("GET /nat", without=_TRANSIT),
    Q("GET /acls"),
    Q("GET /acls:summary"),
    Q("GET /acls/names"),
    Q("GET /acls/log", only="acl rule interface verdict", needs_rules=True),
    Q("GET /acl-audits/{web}", is_refused=True),
    Q("GET /groups"),
    Q("GET /qos"),
    Q("GET /vms", without=f"{_HOW_IT_JOINED} source", origins=_VMS),
    Q("GET /vms:networks", only="name active topology problem", origins=_IN_LIBVIRT),
    Q("GET /vms:adoptable"),
    Q("GET /macs", where={"kind": "declared", "bridge": "ovs-office"}, origins=_VMS),
    Q("GET /connections?interface={web}&port=7&state=ESTABLISHED", only="interface direction acls",
      needs_rules=True),
    Q("GET /flows?port={web}&table=qos_from", only="entity", needs_rules=True),
    Q("GET /flows/ports", origins=_VMS),
    Q("GET /meters", without="id", needs_rules=True),
    Q("GET /queues", origins=_VMS),
    Q("GET /top?window=0.1", needs_rules=True, origins=_VMS),
    Q("POST /trace", body=_TRACE, only=_VERDICT),
    Q("POST /trace/lookup", body={"topology": "office", "network": "office", "name": "db.office.internal"}),
    Q("POST /probes", body=_TRACE | {"source": "{db}", "to": "{web}"}, only=f"{_VERDICT} probe"),
    Q("POST /pings", body={"pairs": [{"source": "{web}", "to": "{db}"}], "count": 1}),
)

NOT_ASKED = {
    "it changes the site": (
        "adopt", "apply", "destroy", "confirm", "rollback", "acl set", "acl remove", "acl add",
        "acl clear-record", "group set", "group remove", "node set", "node remove", "link down", "link up",
        "vm address", "vm attach", "vm detach", "vm release", "warning accept", "warning withdraw",
        "vpn add", "vpn remove", "vpn new-key", "PUT /topologies/{topology}/vpn-clients/{name}",
        "DELETE /topologies/{topology}/vpn-clients/{name}",
        "POST /topologies/{topology}/tenants/{tenant}/vpn-key",
        "PUT /topologies/{name}", "DELETE /topologies/{name}", "POST /topologies/{topology}:confirm",
        "POST /topologies/{topology}:rollback", "PUT /topologies/{topology}/acls/{name}",
        "DELETE /topologies/{topology}/acls/{name}", "PUT /topologies/{topology}/groups/{name}",
        "DELETE /topologies/{topology}/groups/{name}", "PUT /topologies/{topology}/nodes/{name}",
        "DELETE /topologies/{topology}/nodes/{name}",
        "PUT /topologies/{topology}/networks/{network}/addresses/{domain}",
        "DELETE /topologies/{topology}/networks/{network}/addresses/{domain}",
        "PUT /links/{topology}/{a}/{b}/hold", "DELETE /links/{topology}/{a}/{b}/hold",
        "DELETE /acl-audits/{endpoint}", "DELETE /connections", "POST /vms/{domain}/nics",
        "DELETE /vms/{domain}/nics/{mac}", "POST /vms/{domain}/release", "POST /warnings:accept",
        "POST /warnings:withdraw",
    ),
    "it returns the file, or the effect of removing a part of it, and the files differ": (
        "export", "GET /topologies/{topology}:text", "GET /topologies/{topology}:file",
        "POST /topologies/{topology}:edit", "GET /topologies/{topology}/history/{generation}",
        "POST /topologies/{name}:plan-destroy", "POST /topologies/{topology}/nodes/{name}:plan",
        "POST /topologies/{topology}/nodes/{name}:plan-delete",
    ),
    "it describes libvirt's own definitions or the protection of each device, which are the origin": (
        "import libvirt", "GET /vms:discover", "GET /vms:adoption", "GET /protections",
    ),
    "only one site has VPN clients, which connect with these answers": (
        "vpn list", "vpn config", "GET /vpn-clients", "GET /topologies/{topology}/vpn-clients/{name}/config",
        "POST /topologies/{topology}/vpn-clients/{name}:plan",
    ),
    "it does not read the site": (
        "init", "convert", "schema", "import hosts", "import graph", "import mininet", "completion",
        "compare", "version", "help", "POST /topologies:read", "GET /topologies:schema",
        "GET /topologies:starter", "GET /caller", "GET /openapi.json",
    ),
    "it runs a program or a lab": (
        "up", "down", "restart", "run", "service install", "service uninstall", "sandbox", "ui", "exec",
        "app run", "lab up", "lab down", "lab exec", "lab shell", "lab ui", "lab status", "lab list",
        "lab fail", "lab heal",
    ),
    "it is about the hosts, the database or the access to them": (
        "cluster init", "cluster invite", "cluster join", "cluster set-address", "cluster status",
        "cluster maintenance", "cluster remove", "host forget", "db init", "db join", "db leave", "db status",
        "db backup", "db daily-backup", "db restore", "db compact", "db upgrade", "pki init", "pki issue",
        "pki rotate", "pki show", "token invite", "token create", "token list", "token revoke", "show tokens",
        "DELETE /hosts/{name}", "GET /hosts:connectivity", "POST /hosts:announce",
        "GET /hosts/{name}/liveness", "GET /hosts/{name}/maintenance", "PUT /hosts/{name}/maintenance",
        "DELETE /hosts/{name}/maintenance", "GET /doctor:report", "GET /tokens", "POST /tokens",
        "DELETE /tokens/{token}",
    ),
    "it needs a second host or a second bridge": (
        "migrate", "evacuate", "migrations", "POST /vms/{domain}/migration", "DELETE /vms/{domain}/migration",
        "POST /evacuation", "DELETE /evacuation", "GET /migrations", "GET /migrations/{migration}",
        "GET /connections/leaving", "GET /acl-audits:local", "POST /trace/switch", "POST /probes:step",
        "GET /links/{topology}/{a}/{b}/hold",
    ),
    "it reports what has happened or counts packets, and each site was built by other steps": (
        "events", "GET /events", "GET /events:latest", "GET /operations/{operation_id}",
        "GET /operations/{operation_id}/events", "GET /trace/live", "GET /traffic", "GET /metrics",
    ),
    "it passes on the raw tables of the switch, which include the machinery": (
        "GET /flows/groups", "GET /stats/switches", "GET /stats/{kind}/{path}", "POST /stats/{kind}/{path}",
        "PUT /stats/{kind}/{path}", "DELETE /stats/{kind}/{path}", "POST /stats/role",
    ),
    "the command `capture` is asked instead, which reads this stream": (
        "POST /captures/{endpoint}", "POST /captures:stop",
    ),
}
# fmt: on

QUESTIONS = (*COMMANDS, *ROUTES)
