"""The step of the site test that captures packets."""

from concurrent.futures import ThreadPoolExecutor

from tests.support.installed.site import DATABASE_ADDRESS, ECHO_PORT, Site
from tests.support.installed.sockets import assert_echoes, connect
from tests.support.waiting import until

PAYLOAD = "this text is captured"


def capture_the_packets_of_a_vm(site: Site) -> None:
    """Follow docs/how-to/capture-packets.md, on a host that does not run the VM."""
    command = f"vswitchctl capture web/web1 'host {DATABASE_ADDRESS} and tcp port {ECHO_PORT}' --count 8"
    with (
        connect(site.database, site.leases[site.web1], ECHO_PORT) as connection,
        ThreadPoolExecutor() as pool,
    ):
        saved = pool.submit(site.hv2.run, f"{command} --seconds 60 -w /root/web1.pcap")
        printed = pool.submit(site.hv2.run, f"{command} --seconds 60")

        def send_and_check() -> bool:
            assert_echoes(connection, PAYLOAD)
            return saved.done() and printed.done()

        until(send_and_check, "both captures have their packets")
    saved.result()
    assert f"{site.leases[site.web1]}.{ECHO_PORT} > {DATABASE_ADDRESS}." in printed.result()
    assert PAYLOAD in site.hv2.run("tcpdump -n -A -r /root/web1.pcap; rm /root/web1.pcap")
    assert not site.hv1.succeeds("grep -qsx tcpdump /proc/[0-9]*/comm")
    entry = 'by="host hv2" captured "shop/web1:'
    until(lambda: entry in site.hv1.journal("-u", "vswitchctl"), "the audit log of hv1 has the capture")
