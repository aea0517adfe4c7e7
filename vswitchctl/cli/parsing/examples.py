"""The examples in the help texts."""

from typing import Final

EXAMPLES: Final[dict[str, dict[str, str]]] = {
    "": {
        "up": "Start the daemon.",
        "init site.yaml": "Create an initial topology file.",
        "plan site.yaml": "Show what the file would change.",
        "apply site.yaml": "Create the networks.",
        "status": "Check that everything works.",
        "show vms": "List the VMs and their addresses.",
        "trace web1 db1 --tcp 5432": "Check if a packet reaches a VM.",
        "help apply": "Show the help of a command.",
    },
    "init": {"init site.yaml": "Create an initial topology file."},
    "adopt": {
        "adopt default": "Adopt the VMs of libvirt's default network.",
        "adopt br0": "Adopt the VMs of a Linux bridge.",
    },
    "validate": {
        "validate site.yaml": "List the errors and warnings.",
        "validate site.yaml --strict": "Fail on warnings too.",
        "validate site.yaml --failures": "List what a single failure would cut.",
        "validate --stored": "Check the stored topologies, as before an upgrade.",
    },
    "import mininet": {
        "import mininet lab.py --output lab.yaml": "Convert a script.",
        "import mininet --topo tree,2,3 --managed": "Print a tree of managed bridges.",
    },
    "export": {"export site": "Print the file with all later changes."},
    "plan": {
        "plan site.yaml": "Show what the file would change.",
        "plan site.yaml --verbose": "Also list the devices and ports.",
    },
    "apply": {
        "apply site.yaml": "Show the plan, and apply it if you confirm.",
        "apply site.yaml --yes": "Apply without confirmation.",
        "apply site.yaml --confirm 60": "Undo the change unless you confirm it in 60 s.",
    },
    "status": {
        "status": "Check all hosts.",
        "status web1": "Check what the VM web1 depends on.",
        "status -o json": "Print the result as JSON.",
    },
    "show": {
        "show networks": "List all networks.",
        "show network web": "Show one network.",
        "show addresses": "List the used and free addresses.",
        "show vms -o json": "List the VMs as JSON.",
    },
    "trace": {
        "trace web1 db1": "Trace a ping and its reply.",
        "trace web1 db1 --tcp 5432": "Trace a TCP connection.",
        "trace 10.1.0.9 10.2.0.9": "Trace a ping between two addresses.",
        "trace web1 --live": "Show the packets that are dropped.",
    },
    "ping": {
        "ping h1 h2": "Print three round-trip times.",
        "ping --all": "Print a matrix of all pairs.",
    },
    "exec": {"exec h1 iperf3 -c h2": "Measure the rate to a server in h2."},
    "capture": {
        "capture web1": "Print packets until you press Ctrl-C.",
        "capture web1 icmp --count 10": "Print ten ICMP packets.",
        "capture web1 'port 80'": "Print the packets of one port.",
        "capture web1 -w web1.pcap": "Write a file for Wireshark.",
    },
    "verify": {
        "verify": "Check the flows of the only topology.",
        "verify site": "Check the flows of a topology.",
        "verify site.yaml --probe": "Also send real packets.",
    },
    "destroy": {
        "destroy site": "Show the plan, and delete the topology if you confirm.",
        "destroy site.yaml --yes": "Delete without confirmation.",
    },
    "up": {"up": "Start the daemon and the services that it needs."},
    "down": {
        "down": "Stop the daemon, but keep the topologies.",
        "down --purge": "Delete all topologies, and stop the daemon.",
    },
    "history": {
        "history site": "List the generations.",
        "history site --show 3": "Print generation 3.",
        "history site --impact 3": "Show what generation 3 has allowed and blocked.",
        "history site --from outside --to web1 --tcp 22": "List the periods in which SSH was open.",
    },
    "rollback": {"rollback site": "Undo the last change.", "rollback site --to 3": "Return to generation 3."},
    "graph": {"graph site": "Draw on the terminal.", "graph site.yaml -o site.svg": "Write an SVG file."},
    "acl": {
        "acl list": "List the rules of all ACLs.",
        "acl add db --from web --tcp 5432": "Allow a connection in the ACL db.",
        "acl add db --from web1 --tcp 22 --action deny": "Block a connection.",
        "acl set site web web.yaml": "Replace the ACL web.",
    },
    "vpn": {
        "vpn add alice --qr": "Connect a phone.",
        "vpn add office --subnet 192.168.7.0/24": "Connect an office.",
    },
    "link": {
        "link down leaf1 spine1": "Rehearse the failure of a link.",
        "link up leaf1 spine1": "End the rehearsal.",
    },
    "vm": {
        "vm list": "List the VMs.",
        "vm address web1 10.1.0.50": "Give the VM web1 a fixed address.",
        "vm detach web1 52:54:00:12:34:56": "Detach a NIC that `vm list` shows.",
    },
    "flows": {"flows --port web1": "List the flows of the VM web1."},
    "top": {"top --by port": "Show the traffic of each VM and other port."},
    "events": {"events --since 1h": "List the events of the last hour."},
    "db": {"db backup site.db": "Save all topologies and tokens."},
    "migrate": {"migrate web1 --to hv2": "Migrate the VM web1 to the host hv2."},
    "cluster": {
        "cluster init": "Create a cluster on the first host.",
        "cluster invite hv2 --eligible": "Print a token for hv2.",
        "cluster join -": "Join the cluster on hv2, and read the token from standard input.",
        "cluster maintenance hv2": "Prepare hv2 for a reboot.",
        "cluster set-address 198.51.100.2": "Give this host a new address.",
    },
    "token": {
        "token invite alice --role operator": "Give a colleague access.",
        "token revoke alice": "End that access.",
    },
    "sandbox": {
        "sandbox": "Open a shell in your sandbox.",
        "sandbox --name second bash lab.sh": "Run a script in a separate one.",
    },
    "lab": {
        "lab up site.yaml": "Start a lab.",
        "lab exec site hv1 ip link": "Run a command on the host hv1.",
        "lab down site": "Delete the lab.",
    },
}
"""Maps each command to its example command lines and their descriptions. The key "" is the top-level help."""
