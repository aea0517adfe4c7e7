"""Run tcpdump, and read the pcap format.

The filter is one argument after `--`, so neither a shell nor the option parser interprets it. The daemon uses
only pipes and signals, because tcpdump's AppArmor profile restricts files. Debian's tcpdump changes to the
user `tcpdump` after it has opened the device, and only a second tcpdump on the client decodes packets.

The unit has `KillMode=process`, so systemd does not end the children of a killed daemon. tcpdump therefore
runs under `drivers/tcpdump/guard.py`, which ends it if the daemon dies.
"""
