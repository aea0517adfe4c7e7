"""The report of a failed test shows the state of libvirtd, which a hanging virsh command waits for."""

from tests.support.diagnostics import failure_sections


def test_the_log_and_the_threads_of_libvirtd_are_shown(host):
    host.virsh("list")  # libvirtd opens its log only while it starts its drivers.
    sections = dict(failure_sections())
    assert "libvirt version" in sections["End of /var/log/libvirt/libvirtd.log on vm"]
    assert "futex" in sections["Kernel functions in which the threads of libvirtd and QEMU wait"]
