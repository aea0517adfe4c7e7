"""The soak test of routine work, which checks that no operation cuts traffic without saying so first.

- `layout` describes the topology, and the paths on which it carries traffic.
- `guest` runs a real VM, and `neighbours` checks that the machines in its network reach it.
- `streams` holds a TCP connection on each path, and sends UDP packets or pings along it.
- `operations` does what an operator does, and returns what the plan or the command has announced.
- `judge` compares those announcements with the fate of each stream.
- `records` looks for false warnings in the logs, and for false records of migrations.
"""
