"""Runs libvirt and real VMs on a private hypervisor."""
