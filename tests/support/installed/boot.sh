# Usage: boot.sh DISK HOSTNAME
#
# Boots a disk with systemd in its own namespaces and cgroup, and deletes the cgroup when systemd has ended.
# The script prints the PID of the host's process 1. It then waits for a line on its standard input before it
# starts systemd, so that the caller can plug in the NICs.
#
# The caller has created new mount and cgroup namespaces. A cgroup2 mount changes the options of the whole
# hierarchy only if it is made in the initial cgroup namespace: "Mounting" in the kernel's cgroup-v2.rst.
set -euo pipefail
disk=$1 name=$2

mkdir -p "$disk/cgroup"
mount -t cgroup2 cgroup2 "$disk/cgroup"
cgroup=$(mktemp -d "$disk/cgroup/vswitchctl-$name-XXXXXX")
chmod 755 "$cgroup"

delete_cgroup() {
    # The kernel refuses to delete a cgroup until its last process has ended.
    until find "$cgroup" -depth -type d -exec rmdir {} + 2>/dev/null; do sleep 0.1; done
}
trap delete_cgroup EXIT
trap : INT # After Ctrl-C the caller stops the host, and this script still has to delete the cgroup.

start_systemd='
    echo "$1" >/etc/hostname
    mount -t cgroup2 cgroup2 /sys/fs/cgroup
    echo "$OUTER_PID"
    read -r _
    exec env -u OUTER_PID container=vswitchctl /lib/systemd/systemd --log-target=journal --show-status=0
'
(
    echo "$BASHPID" >"$cgroup/cgroup.procs"
    exec unshare --mount --pid --net --uts --ipc --cgroup --fork --kill-child -- \
        bash "${0%/*}/enter_root.sh" "$disk" bash -euc "$start_systemd" bash "$name"
)
