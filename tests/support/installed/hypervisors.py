"""What an administrator sets up on a hypervisor apart from vswitchctl: its network, and libvirt."""

from tests.support.installed.host import Host

# A host has no cgroup controllers, and may not create device nodes for QEMU or load AppArmor profiles.
QEMU_CONF = """\
security_driver = "none"
cgroup_controllers = []
namespaces = []
"""

# The paths are libvirt's defaults: "TLS x509 certificate configuration" in its libvirtd.conf.
CA_CERTIFICATE = "/etc/pki/CA/cacert.pem"
CA_KEY = "/etc/pki/CA/cakey.pem"
NEW_CERTIFICATE = "openssl req -x509 -noenc -days 2 -newkey ec -pkeyopt ec_paramgen_curve:P-256"


def configure_nic(host: Host, nic: str, address: str = "") -> None:
    """Have systemd-networkd set a NIC up, now and at each boot."""
    settings = f"Address={address}\n" if address else "LinkLocalAddressing=no\n"
    host.write(f"/etc/systemd/network/{nic}.network", f"[Match]\nName={nic}\n[Network]\n{settings}")
    host.run(f"""
        systemctl enable systemd-networkd
        systemctl reload-or-restart systemd-networkd
        until ip -brief address show dev {nic} | grep ' UP .*{address}'; do sleep 0.2; done
    """)


def configure_libvirt(addresses: dict[Host, str]) -> None:
    """Let each host run QEMU, and give it what libvirt needs for a migration over TLS to the others."""
    first_host = next(iter(addresses))
    first_host.run(
        f"mkdir -p /etc/pki/CA; {NEW_CERTIFICATE} -subj /CN=ca -keyout {CA_KEY} -out {CA_CERTIFICATE}"
    )
    ca_files = {path: first_host.path(path).read_text() for path in (CA_CERTIFICATE, CA_KEY)}
    # The site has no DNS server for the names of its hosts.
    names = "".join(f"{address} {host.name}\n" for host, address in addresses.items())
    for host, address in addresses.items():
        host.write("/etc/hosts", f"127.0.0.1 localhost\n{names}")
        host.write("/etc/libvirt/qemu.conf", QEMU_CONF)
        # By default the UUID comes from the firmware, and libvirt refuses to migrate between equal UUIDs.
        host.write("/etc/libvirt/libvirtd.conf", 'host_uuid_source = "machine-id"\n')
        for path, text in ca_files.items():
            host.write(path, text)
        host.run(f"""
            mkdir -p /etc/pki/libvirt/private
            cd /etc/pki/libvirt
            {NEW_CERTIFICATE} -subj /CN={host.name} -CA {CA_CERTIFICATE} -CAkey {CA_KEY} \\
                -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:{address} \\
                -keyout private/serverkey.pem -out servercert.pem
            cp servercert.pem clientcert.pem
            cp private/serverkey.pem private/clientkey.pem
        """)
