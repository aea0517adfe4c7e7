"""The step of the site test that exports sFlow samples."""

from tests.support.installed.changed_file import changed_file
from tests.support.installed.site import DATABASE_ADDRESS, HTTP_PORT, Site, fetch_vm_name
from tests.support.traffic.sflow_collector import Sample, collecting
from tests.support.waiting import until


def export_sflow_samples(site: Site) -> None:
    """Follow docs/how-to/monitor.md. Both hosts of a connection send samples to a collector on hv2."""
    address, web1 = site.addresses[site.hv2], site.leases[site.web1]
    site.hv2.run("firewall-cmd --add-port=6343/udp")
    expected = {
        Sample(site.addresses[host], DATABASE_ADDRESS, web1, HTTP_PORT, 1) for host in (site.hv1, site.hv3)
    }
    with (
        collecting(address, enter=("nsenter", "--target", str(site.hv2.pid), "--net")) as collector,
        changed_file(site, lambda document: document.update(sflow={"collectors": address, "sampling": 1})),
    ):

        def is_sampled() -> bool:
            assert fetch_vm_name(site.database, web1) == "web1"
            return expected <= set(collector.samples())

        until(is_sampled, "the collector has samples from hv1 and hv3")
    for host in site.hypervisors:
        assert host.run("ovs-vsctl list sFlow") == ""
