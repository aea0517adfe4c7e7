"""A private daemon in the namespaces of an ordinary user.

A *session* is a connection to the sandbox's init process, through an abstract socket that is named after the
user. The first session binds that socket and starts the process. Both ends check the other's user, and the
session receives a pidfd with which it enters the namespaces. Init exits when the last connection closes, and
the kernel then removes everything else, so only `/tmp` needs a clean-up.

The daemon's sockets and state are in a private `/run`. The apps' directory `~/.vswitchctl` is private too,
and its empty mount point stays on the host.

Init keeps one thread in the host's network, to relay the ports of the web UI and of apps. Because an app's
routes have no authentication, the relay accepts only a client whose socket belongs to the same user.

`programs.py` explains how Mininet runs here unedited, and `start.py` how the first commands wait.

Only init needs the AppArmor profile. The first session starts the daemon, so that no program inherits it. The
package does not activate the profile, because that would weaken every Ubuntu host, including those without
labs.

Without `/etc/subuid`, root is the only user inside. tcpdump and dnsmasq insist on switching to another user,
so `drivers/single_user.py` makes changes of the user and of a file's owner succeed without an effect. Such a
program keeps the rights of the sandbox's owner.
"""
