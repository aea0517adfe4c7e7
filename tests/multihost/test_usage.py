"""The recording rules agree with the endpoints' own counters, whatever happens to VMs, hosts and tenants."""

import random
import sys
import time
from collections import Counter
from contextlib import ExitStack, closing, contextmanager, suppress

import pytest
import yaml

from tests.support.lab.prometheus import query, running_prometheus, wait_for_scrapes
from tests.support.migration.guests import HYPERVISORS, OTHER, GuestLab
from tests.support.traffic import amounts
from tests.support.vms.domain import Nic
from tests.support.waiting import until

SEED = 1
TOLERANCE = 0.01

TOPOLOGY = """
name: billed
hosts: {hv1: {address: 192.0.2.1/24, underlay: eth1}, hv2: {address: 192.0.2.2/24, underlay: eth1}}
tenants: {red: {}, blue: {}, isp: {}}
networks:
  red: {tenant: red, subnets: 10.1.0.0/24, gateway: 10.1.0.1, addresses: {db: 10.1.0.10}, libvirt: true}
  blue: {tenant: blue, subnets: 10.2.0.0/24, gateway: 10.2.0.1}
  wan-red: {tenant: isp, subnets: 198.51.100.0/24, gateway: 198.51.100.2}
  wan-blue: {tenant: isp, subnets: 203.0.113.0/24, gateway: 203.0.113.2}
routers:
  red:
    tenant: red
    networks: red
    outside: wan-red
    nat: 198.51.100.10
    routes: [{to: default, via: 198.51.100.1}]
  blue:
    tenant: blue
    networks: blue
    outside: wan-blue
    nat: 203.0.113.10
    routes: [{to: default, via: 203.0.113.1}]
nodes:
  fabric: {kind: overlay, hosts: all, encryption: none}
  store:
    kind: namespace
    tenant: red
    bridge: br-hv2
    interfaces: {eth0: {network: red, ip: 10.1.0.9/24, acls: open}}
  shop:
    kind: namespace
    tenant: blue
    bridge: br-hv1
    interfaces: {eth0: {network: blue, ip: 10.2.0.10/24, qos: slow}}
  stock: {kind: namespace, tenant: blue, bridge: br-hv2, interfaces: {eth0: {network: blue, ip: 10.2.0.9/24}}}
  far-red:
    kind: namespace
    tenant: isp
    bridge: br-hv2
    interfaces: {eth0: {network: wan-red, ip: 198.51.100.1/24}}
  far-blue:
    kind: namespace
    tenant: isp
    bridge: br-hv2
    interfaces: {eth0: {network: wan-blue, ip: 203.0.113.1/24}}
qos: {slow: {max_rate: {in: 20mbit, out: 5mbit}}}
acls: {open: [{direction: in, action: allow}]}
"""
SERVERS = {"store": "10.1.0.9", "far-red": "198.51.100.1", "stock": "10.2.0.9", "far-blue": "203.0.113.1"}
TENANTS = {"red": ("db", "store"), "blue": ("shop", "stock")}
READ_COUNTERS = "cd /sys/class/net/eth0/statistics; cat rx_bytes tx_bytes; cd /"


class Site:
    """Sends the traffic, and collects the endpoints' own counters before they are lost."""

    def __init__(self, lab):
        self.lab = lab
        self.random = random.Random(SEED)
        self.document = yaml.safe_load(TOPOLOGY)
        self.host = "hv1"
        self.own = Counter()
        self.outside = Counter()

    def shell(self, node, command):
        if node != "db":
            host = self.document["nodes"][node]["bridge"].removeprefix("br-")
            return self.lab.run(host, "ip", "netns", "exec", node, "sh", "-c", command)
        with closing(self.lab.console(self.host, "db")) as console:
            code, output = console.run(command)
        assert code == 0, output
        return output

    @contextmanager
    def talking(self, client, server):
        """Take what the client's NIC counts meanwhile as outside traffic, if the server is outside.

        A limit drops a part of what `shop` sends, so the server's NIC says how much of that has left.
        """
        received_before, sent_before = self.read(client)
        arrived_before, _ = self.read(server)
        yield
        if server.startswith("far-"):
            received, sent = self.read(client)
            arrived, _ = self.read(server)
            left = arrived - arrived_before if client == "shop" else sent - sent_before
            self.outside.update({(client, "in"): received - received_before, (client, "out"): left})

    def transfer(self, client, *servers):
        for server in servers:
            up, down = (self.random.randrange(1_000_000, 3_000_000) for _ in range(2))
            with self.talking(client, server):
                self.shell(client, amounts.client(SERVERS[server], up, down))

    def read(self, node):
        return map(int, self.shell(node, READ_COUNTERS).split())

    def collect(self, *nodes):
        for node in nodes:
            received, sent = self.read(node)
            self.own.update({(node, "in"): received, (node, "out"): sent})

    def wait_for_paths(self):
        for client, server in (("db", "store"), ("db", "far-red")):
            self.shell(client, f"until ping -c1 -W1 {SERVERS[server]}; do sleep 0.2; done")

    def apply(self):
        self.lab.file.write_text(yaml.safe_dump(self.document))
        self.lab.run("hv1", "vswitchctl", "apply", str(self.lab.file), "--yes")

    def migrate(self, server="store"):
        with self.talking("db", server):
            self.shell("db", f"{{ {amounts.client(SERVERS[server], 0, 600_000, 100_000)} & }}")
            self.lab.migrate("db", self.host, OTHER[self.host], "--persistent", "--undefinesource")
            self.host = OTHER[self.host]
            self.shell("db", "wait $!")

    def migrate_during_outside_download(self):
        self.migrate("far-red")

    def restart_vm(self):
        self.collect("db")
        self.lab.virsh(self.host, "destroy", "db")
        self.lab.boot(self.host, "db")

    def restart_daemons(self):
        self.lab.run(OTHER[self.host], "vswitchctl", "restart")
        self.lab.ok("fail", "daemon", self.host)
        self.transfer("db", "store", "far-red")
        self.lab.ok("heal")

    def restart_switch(self):
        # As the guide says, the flows lose the outside's share since the last scrape.
        wait_for_scrapes(HYPERVISORS)
        self.transfer("db", "store")
        self.lab.ok("fail", "ovs", self.host)
        self.lab.ok("heal")

    def edit_rules(self):
        self.document["acls"]["open"].insert(0, {"direction": "in", "action": "deny", "protocol": "udp"})
        self.document["qos"]["slow"]["max_rate"]["in"] = "30mbit"
        self.transfer("shop", "stock")
        self.apply()

    def remove_blue(self):
        self.transfer("shop", "far-blue")
        time.sleep(1)  # The switch updates the counters of flows twice a second.
        self.collect("shop", "stock", "far-blue")
        for section in ("tenants", "networks", "routers"):
            del self.document[section]["blue"]
        del self.document["networks"]["wan-blue"]["gateway"]
        for node in TENANTS["blue"]:
            del self.document["nodes"][node]
        self.apply()

    def expected(self):
        """Return the right value of each recording rule for each VM or tenant and direction."""
        values = {}
        for tenant, nodes in TENANTS.items():
            for direction in ("in", "out"):
                for node in nodes:
                    values["node:vswitchctl_bytes", node, direction] = self.own[node, direction]
                total = sum(self.own[node, direction] for node in nodes)
                values["tenant:vswitchctl_bytes", tenant, direction] = total
                outside = self.outside[nodes[0], direction]
                values["node:vswitchctl_outside_bytes", nodes[0], direction] = outside
                values["tenant:vswitchctl_outside_bytes", tenant, direction] = outside
        return values


def recorded(rule, name, direction):
    level = rule.partition(":")[0]
    return query(f"last_over_time({rule}:30d[1h])", level, "direction").get((name, direction), 0)


@pytest.mark.both_datapaths
def test_each_byte_is_counted_once(datapath, tmp_path):
    lab = GuestLab(tmp_path / "billed.yaml")
    lab.file.write_text(TOPOLOGY)
    site = Site(lab)
    with ExitStack() as stack:
        stack.enter_context(lab.running("--libvirt"))
        stack.callback(lab.end_guests)
        assert {host["datapath"] for host in lab.api("hv1", "/hosts")} == {datapath}
        rename_targets = stack.enter_context(running_prometheus(lab, HYPERVISORS, tmp_path))
        for name in SERVERS:
            server = lab.process("hv2", "ip", "netns", "exec", name, sys.executable, amounts.__file__)
            stack.enter_context(server)
            stack.callback(server.terminate)
            assert server.stdout.readline() == "ready\n"
        until(lambda: "red" in lab.virsh("hv1", "net-list"), "libvirt has the network")
        # With segmentation offload, the guest would count one header for many frames.
        lab.define_with_nics("hv1", "db", Nic("52:54:00:aa:00:01", "10.1.0.10/24,10.1.0.1", "network", "red"))
        lab.boot("hv1", "db")
        events = [site.migrate, site.migrate_during_outside_download, site.restart_vm, site.edit_rules]
        events += [site.restart_daemons, site.restart_switch]
        site.random.shuffle(events)
        for event in (*events, rename_targets, site.remove_blue):
            print(event.__name__)
            site.wait_for_paths()
            site.transfer("db", "far-red", "store")
            event()
        site.collect("db", "store")
        wait_for_scrapes(HYPERVISORS)
        expected = site.expected()
        assert min(expected.values()) > 1_000_000

        def errors():
            return {key: recorded(*key) / value - 1 for key, value in expected.items()}

        with suppress(AssertionError):
            until(lambda: max(map(abs, errors().values())) < TOLERANCE, "the rules are evaluated", 20)
        print(*(f"{key}: {error:+.3%} of {expected[key]}" for key, error in errors().items()), sep="\n")
        assert errors() == pytest.approx(dict.fromkeys(expected, 0), abs=TOLERANCE)
        sent = site.own["stock", "out"] + site.own["far-blue", "out"]
        drops = query("vswitchctl_limit_dropped_bytes_total", "node", "direction")
        assert drops["shop", "out"] > 2 * TOLERANCE * site.own["shop", "out"]
        dropped = drops["shop", "in"]
        assert 0 < dropped <= sent - site.own["shop", "in"] + TOLERANCE * sent, (
            "a busy switch also loses frames"
        )
