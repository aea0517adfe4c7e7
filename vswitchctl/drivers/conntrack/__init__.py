"""Read, transfer, delete and limit conntrack entries on the kernel and userspace datapaths."""
