"""Read the data of this host that `doctor --bundle` collects.

If the local daemon is down, `doctor --bundle` reads that host itself, and asks the others with its
certificate, at the addresses saved for the boot. Each host gets an equal share of the size limit, within
which the largest files are cut first.

Only the versions, settings and logs have a route of their own. It needs the viewer role, because a higher one
would take a grant between hosts, and a grant needs a quorum. The host therefore filters before it replies:

- It returns only listed settings, and no environment, command line or row of the database.
- It returns only log lines of a known form. That leaves out debug records, the logs of the API's callers and
  of the ACLs, the messages of libraries and tracebacks, and the continuation lines in which Open vSwitch
  dumps packets.
- It replaces whatever still looks like a key, a token or the credentials of a URL. The command does the same
  with all replies.
"""
