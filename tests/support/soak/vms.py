"""The operations on VMs. The VMs have no operating system, so they start at once and use little memory."""

import uuid
from functools import partial

from tests.support.soak.documents import MAIN, VMS
from tests.support.soak.hosts import SHUT_OFF, Domain, Host
from tests.support.soak.site import Site
from tests.support.soak.steps import operation
from tests.support.vms.domain import Nic


def create(site: Site, name: str, host: Host) -> str:
    """Define a VM and start it paused. Like the other actions, return the error, or '' for a success."""
    nic = Nic(VMS[name], kind="network", source="pool", offload=True, extra="<mtu size='1450'/>")
    file = site.lab.file.with_name(f"{name}.xml")
    file.write_text(
        f"<domain type='qemu'><name>{name}</name><uuid>{uuid.uuid5(uuid.NAMESPACE_DNS, name)}</uuid>"
        "<memory unit='MiB'>16</memory><os><type arch='x86_64' machine='pc'>hvm</type></os><devices>"
        f"<controller type='usb' model='none'/><memballoon model='none'/>{nic.xml()}</devices></domain>"
    )
    return _virsh(host, "define", str(file)) or _virsh(host, "start", name, "--paused")


def take_over(site: Site, domain: Domain, host: Host) -> str:
    """Start the VM of a dead host on `host`."""
    error = create(site, domain.name, host)
    if any(one.name == domain.name for one in host.domains()):
        site.abandoned_vms.append(domain)
    return error


def _virsh(host: Host, *arguments: str) -> str:
    done = host.virsh(*arguments)
    return f"exit code {done.returncode}: {done.stderr.strip()}" if done.returncode else ""


def _undefine(site: Site, name: str, host: Host) -> str:
    site.vm_addresses.pop(name, None)
    return _virsh(host, "undefine", name)


def _migrate_with_virsh(name: str, source: Host, target: Host) -> str:
    addresses = f"qemu+tcp://{target.name}/system", f"tcp://{target.name}"
    return _virsh(source, "migrate", "--live", "--persistent", "--undefinesource", name, *addresses)


def _migrate_with_api(name: str, source: Host, target: Host) -> str:
    reply = source.request("POST", f"/vms/{name}/migration", {"to": target.name})
    return "" if reply.status == 200 and '"done"' in reply.body else f"{reply.status}: {reply.detail[-200:]}"


def _choose_action(site: Site, name: str, domain: Domain | None, target: Host) -> tuple[str, partial]:
    if domain is None:
        return "create", partial(create, site, name, target)
    if any(fault.kind == "host" and fault.host == domain.host for fault in site.faults):
        return "take over", partial(take_over, site, domain, target)
    host = site.hosts[domain.host]
    if domain.state == SHUT_OFF:
        start = "start", partial(_virsh, host, "start", name, "--paused")
        undefine = "undefine", partial(_undefine, site, name, host)
        move = "migrate while shut off", partial(_migrate_with_api, name, host, target)
        return site.rng.choice((start, start, start, undefine, move))
    toggle = "suspend" if domain.state == "running" else "resume"
    migrations = (
        ("migrate with virsh", partial(_migrate_with_virsh, name, host, target)),
        ("migrate with the API", partial(_migrate_with_api, name, host, target)),
    )
    others = [(verb, partial(_virsh, host, verb, name)) for verb in ("destroy", toggle)]
    return site.rng.choice((*migrations, *migrations, *others))


@operation(9)
def change_vm(site):
    """Create, start, stop, migrate or undefine a VM. The VMs of a dead host are restarted first."""
    dead_hosts = {fault.host for fault in site.faults if fault.kind == "host"}
    domains = [domain for domain in site.domains() if domain not in site.abandoned_vms]
    lost = [domain.name for domain in domains if domain.host in dead_hosts]
    name = site.rng.choice(lost or list(VMS))
    copies = [domain for domain in domains if domain.name == name]
    used_hosts = dead_hosts | {domain.host for domain in copies}
    targets = [host for host in site.newest(MAIN)[1]["hosts"] if host not in used_hosts]
    if name in site.busy_vms or len(copies) > 1 or not targets:
        return []
    domain, target = next(iter(copies), None), site.hosts[site.rng.choice(targets)]
    verb, action = _choose_action(site, name, domain, target)
    site.busy_vms.add(name)

    def change():
        error = action()
        site.busy_vms.remove(name)
        state = f"{domain.state} on {domain.host}" if domain else "undefined"
        site.journal.note(f"  {name} ({state}, other host {target.name}): {verb}: {error[:260] or 'done'}")
        site.journal.count("actions on VMs", f"{verb} (failed)" if error else verb)

    return [change]
