"""Read and restore copies of the rows, which are backups and the state that a host saves for its boot.

A backup is a copy of all rows, which `db restore` writes in one transaction. It treats them by their author:

- What users have stored, including accepted warnings, replaces the contents of the database.
- Each revocation leaves the token's ID in `Cluster_Record` for ever. A restore omits those tokens, and adds
  the backup's records to them. Releases up to 0.13.0 left no record, so a token that only the backup has also
  counts as revoked if the database has the backup's last write in its log or, if the log is too short, the
  very row of one of its topologies or tokens. A restore records the tokens that it removes itself, so that
  undoing it brings them back. A token that the database does not know at all returns only on request
  (`restored_tokens.py`).
- What hosts have reported stays as it is now, because the old reports may describe machines that no longer
  exist. The status reports are deleted, so that no topology counts as in sync before its hosts have applied
  it. A topology that no longer exists gets the places of its migrated nodes back.
- Each joined NIC of the backup becomes a reservation, as after `vm release`. A restored NIC row would be
  deleted by its host, which does not have the VM yet, whereas a reservation lets the VM return anywhere. If
  its address has been taken, it waits for an address that is neither used nor reserved.
"""
