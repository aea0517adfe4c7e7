"""Connection tracking: the conntrack zones that ACLs and NAT use, with their limits and entries.

A conntrack entry can outlive its rule or its interface, and can be lost while its connection is still open.
- `revoked_connections.py` and `outdated_translations.py` end the connections that a change has forbidden.
- `plan.py` predicts which connections a change would cut.
- `quotas.py` and `table_sharing.py` keep one tenant from filling the table.
- `reconcile/reused_zones.py` keeps a new holder of a zone from inheriting connections.
- `transfer.py` moves the connections of a migrating VM.
"""
