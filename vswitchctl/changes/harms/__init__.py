"""Refuse a change that harms something that it does not name, unless the user accepts exactly that harm.

A harm is an ordinary warning of a plan, with a code from `NEEDS_CONSENT` in `model/consent.py`. One `Harm`
finds it both for the plan and for the write, so the two agree, and a write without a dry run is covered too.
Only what the change *causes* needs consent. A warning that was true before stays a mere warning.

Consent travels with one request, and is never stored. A stored acceptance would silently cover next month's
change, so `warning accept` does not count, and neither does `--yes`, which every script has. The plan gives
each harm a value with a digest of its object. A client that has shown a plan sends those values, so
that a VM which starts between the plan and the write is not covered by an answer that was given without it.

Most harms follow from the database alone. For the others, `Harm.list_risks` names the objects and the hosts
in question, from the two topologies. It is empty for an ordinary change, which therefore asks no host. The
other hosts answer with their usual plan, and only the receiver of the request decides what needs consent.
That is why a host of the previous release can take part. A host that does not reply must not block a change,
because the change may be the repair. A risk on that host counts as harm only if it is marked as assumed.

These need no consent, because no user is there to give it, or because they return to a state that a user has
already chosen: an unchanged topology, the daemon's own writes, a migration, `destroy`, a rollback and a
restore. Their plans still have the warnings.
"""
