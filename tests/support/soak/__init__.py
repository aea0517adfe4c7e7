"""The soak test, which runs random operations and faults in a lab and checks the site after each round.

`driver` deals the rounds from the kinds of steps that these modules register with `steps`:

- `operations` and `vms` do what an operator does. `generator` and `edits` make up the contents of the writes.
- `faults` breaks a part of the lab for the rest of a round.
- `scenarios` builds the situations that chance would seldom produce.
- `power_scenarios` cuts the power of the site, damages a member, and starts the hosts in any order.
- `site_scenarios` renames a host and restores a backup.
- `assertions` tries to break the assertions of the file, and compares random ones with packets.

`checks` then compares the lab with expectations that use no code of the daemon, except for its validator:

- `history` checks that the generations are the writes, each once and in a possible order.
- `endpoints` checks the places and the addresses of the namespaces and VMs.
- `packets` sends the probes that `expected_traffic` derives from the stored documents.
- `lookups` asks the DNS services for the records of the documents.
- `witness` keeps traffic running between endpoints that no step edits.
- `host_state` checks that a restart changes no flow, and that a destroyed topology leaves nothing behind.

To cover a new feature, add an `@edit` for its keys and an `@operation` for its commands. Teach
`documents.repair` its references, and `expected_traffic` its effect on packets.
"""
