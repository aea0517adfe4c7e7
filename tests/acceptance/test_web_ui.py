"""An operator follows docs/how-to/use-the-web-ui.md on a hypervisor that has the package installed."""

import pytest

from tests.support.browser import chromium, open_page
from tests.support.installed.checkout import native_release
from tests.support.installed.hosts import Hosts
from tests.support.installed.hypervisors import configure_libvirt
from tests.support.installed.packages import prepared_package
from tests.support.installed.roots import HYPERVISOR, prepared_root
from tests.support.installed.vms import Vm, upload_image
from tests.support.scenarios.everyday_tasks import WITH_VMS, Office, do_everyday_tasks
from tests.support.waiting import until


@pytest.mark.timeout(900)
def test_everyday_tasks_need_no_editor(hosts: Hosts) -> None:
    package = prepared_package()
    host = hosts.boot("hv1", prepared_root(native_release(), HYPERVISOR, package))
    upload_image(host)
    configure_libvirt({host: "192.0.2.1"})
    host.run("systemctl try-restart libvirtd")  # libvirt reads qemu.conf only when it starts.
    host.install_package(package)
    host.write("/root/office.yaml", WITH_VMS)
    host.run("vswitchctl apply /root/office.yaml --yes")
    until(lambda: "web" in host.run("virsh net-list --name").split(), "libvirt has the network")

    vm = Vm("web1", host)
    hosts.callback(vm.close)
    vm.create("--network network=web")
    vm.attach_console(host)
    vm.request_lease()

    host.run("touch /root/ui.log; (vswitchctl ui >/root/ui.log 2>&1 &)")  # It ends with the host.
    until(lambda: "Press Ctrl-C" in host.run("cat /root/ui.log"), "vswitchctl ui has printed its link")
    link = host.run("head -n 1 /root/ui.log").strip()
    with chromium(network_of=host.pid) as browser, open_page(browser, link) as page:
        do_everyday_tasks(Office(page, WITH_VMS, host.run, host.path("/run/netns"), "web/web1"))
