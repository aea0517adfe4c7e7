"""Plan and check topology changes before they affect a host, store them, and track their progress.

Before anything is stored, `plan` and `apply` validate the file, test its flows on the switch, and compare it
with the stored topology. Each step tries to do work in proportion to the change rather than to the topology.

A plan takes its parts from these places:
- `topology/checks/changed_layout.py` validates only what an edit can affect.
- `reconcile/flow_dry_run.py` tests the new flows on the switch.
- `declared/` compares the two files, and `traffic/` the traffic that they allow.
- `features/conntrack/plan.py` lists the open connections that the change would cut.

`comparison.py` makes the part of a plan that needs no site.

docs/design/write-path.md explains how a change is stored.
"""
