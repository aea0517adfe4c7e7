"""Run a lab, which emulates the hosts of a topology in namespaces on one computer.

The lab derives its links and addresses from the topology file alone, and sets each host up with the commands
that a user would run.

A lab host is a set of Linux namespaces, including a PID namespace with a small init process. When that
process is killed, the kernel ends all of the host's processes and deletes its mounts, devices and namespaces.
One SIGKILL therefore simulates a power cut, and `lab down` need not search for leftovers, even after a crash.
A lab creates nothing in the computer's own network namespace, and keeps all its files in one directory under
`/run`.

The init process holds a lock on a file in that directory, and vswitchctl finds it by asking the kernel for
the lock's holder (`F_GETLK` in `fcntl(2)`).

Each host counts its process IDs from another value, because `ping` uses them as identifiers, and NAT on the
userspace datapath drops a ping whose identifier is taken.

A lab host's disk is an overlay on `/etc` and `/var`. The folders of vswitchctl start empty there, which hides
the computer's own keys and settings.
"""
