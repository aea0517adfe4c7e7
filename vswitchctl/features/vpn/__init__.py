"""Let laptops and offices connect to a tenant's networks with WireGuard, each as an endpoint with a name.

    laptop === UDP socket on the host === [hub: WireGuard] --- wire --- [alice: eth0] --- switch
                                                           --- wire --- [bob:   eth0] --- switch

Each client is an ordinary namespace with a port, so ACLs, DNS, counters and the models need to know nothing
about WireGuard. A shared namespace would look like one machine to them, and a device for each client would
need a UDP port for each.

The hub is a namespace without addresses. WireGuard accepts from each key only the addresses of its client,
the hub sends each of these sources into the client's *wire*, and it drops everything else. Traffic between
two clients therefore crosses the switch.

Revoking a key
--------------
The reconcile pass creates the namespaces and the wires, and a host setting then adds the keys and the routes.
A removed client thus loses its port in the pass, whatever WireGuard still knows. The name of a wire depends
on the key, so a changed key loses its wire before the flows change. The setting removes all old keys before
it routes anything into a new wire, and the key is part of the holder of the client's conntrack zone.

A rollback and a restore bring a removed client back without its key, so that the rules that name it stay
valid (`topology/revoked_keys.py`). The daemon cannot tell whether a text in the web UI's editor began as an
old generation, so it treats each edit in the same way, for all keys in the history.

A revocation cannot wait for another user's confirmation, and must not give it either. It therefore leaves a
running timer as it is. The timer's record lists the keys that the unconfirmed changes themselves have
removed, and its rollback brings back no others.

The key of the hub
------------------
It is a file in the state directory, and never in the database. A new key would lock out every client, so the
daemon makes one only on request: for the first client of a tenant, or with `vpn new-key`. The file outlives
its tenant, so that a topology can be destroyed and applied again, and only a purge deletes it.
"""
