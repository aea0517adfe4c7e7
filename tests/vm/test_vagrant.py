"""vagrant-libvirt creates, restarts and deletes a VM and its network while that network is adopted."""

import re

from tests.support.vms.adoption import connect_to_lan, fetch, install_hooks
from tests.support.vms.domain import KERNEL_ARGUMENTS, guest_files
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

MAC = "52:54:00:aa:00:01"

VAGRANTFILE = """
# The guest has no SSH server. Vagrant still waits for its address, which it reads from libvirt's leases.
class Silent < Vagrant.plugin("2", :communicator)
  def self.match?(_machine) = true
  def ready? = true
end
class SilentPlugin < Vagrant.plugin("2")
  name "silent"
  communicator("silent") {{ Silent }}
end

Vagrant.configure("2") do |config|
  config.vm.box = "empty"
  config.vm.communicator = "silent"
  config.vm.guest = :linux
  config.vm.graceful_halt_timeout = 1
  config.vm.synced_folder ".", "/vagrant", disabled: true
  config.vm.allow_fstab_modification = false
  config.vm.provider :libvirt do |libvirt|
    libvirt.driver = "qemu"
    libvirt.cpu_mode = "custom"
    libvirt.cpu_model = "qemu64"
    libvirt.memory = 128
    libvirt.graphics_type = "none"
    libvirt.video_type = "none"
    libvirt.kernel = "{files}/vmlinuz"
    libvirt.initrd = "{files}/initramfs.gz"
    libvirt.cmd_line = "{arguments} name=web net={mac},dhcp"
    libvirt.management_network_mac = "{mac}"
  end
end
"""

MAKE_BOX = """
qemu-img create -q -f qcow2 box.img 1G
echo '{"provider": "libvirt", "format": "qcow2", "virtual_size": 1}' >metadata.json
tar -cf empty.box box.img metadata.json
"""


def test_vagrant_runs_up_reload_and_destroy_on_an_adopted_network(host, stack):
    project = host.directory / "project"
    project.mkdir()
    text = VAGRANTFILE.format(files=guest_files(), arguments=KERNEL_ARGUMENTS, mac=MAC)
    (project / "Vagrantfile").write_text(text)
    inside = ("env", "-C", str(project), f"VAGRANT_HOME={project}/home", "VAGRANT_CHECKPOINT_DISABLE=1")

    def vagrant(*arguments):
        return host.run(*inside, "vagrant", *arguments)

    def assert_served_with_our_rule():
        (address,) = re.findall(r"HostName (\S+)", vagrant("ssh-config"))
        until(lambda: fetch(host, address) == "web", "the host reaches the VM", scaled(60))
        assert host.master(host.tap("project_default", MAC)) == ""
        assert not host.succeeds("sh", "-c", f"echo | timeout {scaled(1)} busybox nc {address} 7")
        until(lambda: stack.call("status").returncode == 0, "all is well")

    connect_to_lan(host)
    install_hooks(host)
    host.run(*inside, "sh", "-ec", MAKE_BOX)
    vagrant("box", "add", "--name", "empty", "empty.box")
    vagrant("up")
    stack.cli("adopt", "vagrant-libvirt", "--yes", "--output", str(project / "adopted.yaml"))
    stack.cli("acl", "add", "vms", "--from", "any", "--tcp", "7", "--action", "deny", "--yes")
    assert_served_with_our_rule()
    vagrant("reload")
    assert_served_with_our_rule()
    vagrant("destroy", "--force")
    assert "vagrant-libvirt" not in host.virsh("net-list", "--all", "--name")
    vagrant("up")
    assert_served_with_our_rule()
    vagrant("destroy", "--force")
