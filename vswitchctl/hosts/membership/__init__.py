"""Add and remove the hosts of a cluster, and manage their certificates.

Certificates expire and can be revoked, but a host that was turned off must come back without an operator.
Each host therefore has a permanent *identity*, with which it gets new certificates from a member.

Records and keys
----------------
The table `Cluster_Record` has a row for the cluster, and for each host, invitation and maintenance. The
cluster's row lists the members and the certificates of two certificate authorities (CAs): the *host CA* and
the *member CA*. Only members can write the table, but every host can read it, so it contains no secret.
`db restore` leaves it unchanged, because an old backup would admit removed hosts again.

Each host keeps these files in `pki/cluster/`:

- `identity.crt`, `identity.key`: The identity, a self-signed certificate that does not expire. The host's row
  has a copy.
- `hosts.key`, `members.key`: The keys of the host's certificates, which never leave the host.
- `cluster.json`: A copy of the cluster's row, for the time when the database is unreachable.
- `addresses.json`: The addresses of members that are newer than that copy.
- `ca-keys/`: On members, the keys of the current and the next CAs.

Each member runs the *membership service* on TCP port 6645, where both sides present their identities over TLS
1.3. It cannot share the port for requests between daemons, which accepts only certificates from the current
CA. A host can thus recover from an expired certificate or a missed *rotation* (the replacement of a CA), as
long as one member in its saved list is still a member.

Host and member certificates are valid for 397 days, and are renewed 132 days before they expire, without
closing a connection.

Joining
-------
A join token contains the host's name, a secret of 256 bits, the members' addresses and the fingerprint of the
member CA. If it had the fingerprint of the host CA instead, any host could pose as a member and receive the
secret.

The new host verifies the member before it sends the secret, and stops if their clocks differ by more than 30
minutes. Its certificate names the address from which it has connected, and it can repeat a lost request with
the same keys. Each IP address may make five attempts at once, and then one every ten seconds.

A host that was set up with `pki issue` registers its identity with its existing certificate instead of a
token, and counts as a member only if that is a member certificate. This works only once for each name, and
never during a rotation.

Members
-------
The members promote eligible hosts to reach three or five. If four remain and no other host is eligible, one
is demoted and deletes its CA keys. An unreachable member is never replaced automatically, because it still
has those keys.

These decisions need no leader, because the second of two simultaneous transactions fails on the cluster's
changed row.

New addresses
-------------
After a host has changed its address, its old certificate stays valid for the old one, because only a new CA
could revoke it.

A member must also move its database server, whose address is part of the Raft configuration. If the other
members have a majority, it joins them with a new server and removes its old one. If it is the only member, or
the operator has named the new addresses of the others, it stops its server and replaces the addresses in its
Raft log. That keeps each server's ID, votes and log entries, so the next election still needs a majority and
chooses an up-to-date log. `db init --recover` would instead lose the changes that one member has missed, and
could create a second cluster.

An ordinary host may know only the old addresses, so the members call `POST /hosts:announce` on it until it
has contacted one of them. It treats the announced address as a hint, and checks the identity of the server
there. Until all hosts have done so, no ordinary host can take a former address of a member.

Clocks
------
The membership service has to repair the effects of a wrong clock, so its handshakes ignore dates, and a
client recognises a member by the key of its identity. Only a registration with a certificate from `pki issue`
checks the dates.

Identities and CAs are valid from 1970, and other certificates from one hour before they were issued. A host
does not install a certificate that is invalid by its own clock.

Identities and CAs that release 0.8.0 has created are dated by the clock. If such an identity is not valid
yet, the host registers a new one with the same key. For such a CA, the member sends a copy that it has signed
again with the start date 1970. A rotation would not do, because it needs a quorum, and because a member whose
clock is behind would replace a good CA with an expired one.

Revocation
----------
`ovsdb-server` does not check certificate revocation lists (`lib/stream-ssl.c` in Open vSwitch). Removing a
host therefore rotates the host CA, and also the member CA if that host has ever been a member. A rotation has
three steps:

1. In `accept`, each host adds the new CA to `ca.crt`, and the members fetch its key.
2. In `sign`, each host installs certificates from the new CA.
3. In `retire`, each host deletes the old CA and closes the connections that it has authenticated. For that,
   the members restart their OVSDB relays. If the member CA has changed, they also restart their database
   servers, and the database accepts no changes until it has elected a leader.

A step ends when all hosts have confirmed it, or after ten seconds if a majority of the members have. Until
the rotation ends, a removed member can still write to the database, and its changes are not undone.
"""
