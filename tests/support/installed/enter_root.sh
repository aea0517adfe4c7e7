# Usage: enter_root.sh DISK COMMAND...
#
# Runs a command with DISK/root as its root directory. The caller has created new mount and PID namespaces.
# If DISK/lower exists, the root is an overlay of that directory, and all changes go to DISK/upper.
set -euo pipefail
umask 022
disk=$1 root=$1/root
shift
read -r outer_pid _ </proc/self/stat # /proc still belongs to the caller's PID namespace.

bind_read_only() { # SOURCE TARGET
    mount --bind "$1" "$2"
    mount -o remount,bind,ro "$2"
}
protect_except() { # DIRECTORY SUBDIRECTORY: make the directory read-only, except for the subdirectory
    mount --bind "$1" "$1"
    mount --bind "$1/$2" "$1/$2"
    mount -o remount,bind,ro "$1"
}

if [[ -e $disk/lower ]]; then
    mkdir -p "$disk"/{upper,work,root}
    # A volatile overlay skips every sync, which makes dpkg much faster. Its marker has to be deleted before the
    # next mount: "Volatile mount" in the kernel's overlayfs.rst.
    rm -rf "$disk/work/work/incompat/volatile"
    mount -t overlay overlay -o "volatile,lowerdir=$disk/lower,upperdir=$disk/upper,workdir=$disk/work" "$root"
else
    mount --bind "$root" "$root"
fi

# The root gets only harmless devices. A read-only mount lets programs use a device, but not change its owner or mode.
mount -t tmpfs -o mode=755 tmpfs "$root/dev"
mkdir "$root"/dev/{net,pts,shm}
for device in null zero full random urandom tty net/tun; do
    touch "$root/dev/$device"
    bind_read_only "/dev/$device" "$root/dev/$device"
done
mount -t devpts -o newinstance,ptmxmode=666 devpts "$root/dev/pts"
ln -s pts/ptmx "$root/dev/ptmx"
ln -s /proc/self/fd "$root/dev/fd"

# Only the settings of the network namespace are writable. Otherwise systemd would apply its sysctls to this machine.
# systemd does not start udev if /sys is read-only: ConditionPathIsReadWrite= in systemd-udevd.service.
mount -t proc proc "$root/proc"
protect_except "$root/proc/sys" net
mount -t sysfs sysfs "$root/sys"
protect_except "$root/sys" devices/virtual/net
mount -t tmpfs -o mode=755 tmpfs "$root/run"

# After a mere chroot, nsenter(1) would arrive in this machine's root directory.
cd "$root"
pivot_root . srv
cd /
hash -r
umount --lazy /srv
# Kernel modules and the clock belong to this machine, too.
exec env -i HOME=/root LANG=C.UTF-8 PATH=/usr/sbin:/usr/bin:/sbin:/bin DEBIAN_FRONTEND=noninteractive \
    OUTER_PID="$outer_pid" setpriv --bounding-set -sys_module,-sys_time "$@"
