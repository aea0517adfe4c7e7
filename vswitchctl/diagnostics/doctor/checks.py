"""List the checks of a host's configuration that belong to no feature."""

from vswitchctl.diagnostics.doctor import (
    addresses,
    backups,
    certificates,
    cluster_address,
    database,
    files,
    foreign,
    ftp_helpers,
    kernel,
    libvirt,
    mtu,
    processes,
    protections,
    subnets,
    switch,
)
from vswitchctl.diagnostics.doctor.boot import boot_faults
from vswitchctl.diagnostics.doctor.reconcile import (
    compile_faults,
    hang_faults,
    refusal_faults,
    setting_faults,
    task_faults,
)
from vswitchctl.diagnostics.doctor.tunnel_reports import foreign_report_faults
from vswitchctl.diagnostics.health.check import Check, Needs, check_facts, check_on_request
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.reconcile.handle import LoopHandle

HOST_CHECKS = (
    check_facts(processes.find_faults, order=10),
    check_facts(cluster_address.find_faults, order=15),
    check_facts(switch.find_faults, order=20),
    check_facts(ftp_helpers.find_faults, order=25),
    check_facts(database.find_faults, order=30),
    check_facts(backups.find_faults, order=35),
    check_facts(files.find_faults, order=40),
    check_facts(certificates.find_faults, order=50),
    check_facts(kernel.find_faults, order=60),
    check_facts(mtu.find_faults, order=70),
    check_facts(addresses.find_faults, order=90, is_continuous=False),
    check_facts(foreign.find_faults, order=120),
    check_facts(libvirt.hook_faults, order=130),
    check_facts(subnets.find_faults, order=140, is_continuous=False),
    check_facts(protections.find_faults, order=1050),
)


def list_daemon_checks(loop: LoopHandle, store: IntentDatabase) -> tuple[Check, ...]:
    return (
        Check(lambda _: task_faults(loop.host), order=200),
        Check(lambda snapshot: refusal_faults(loop, snapshot.facts.intent), order=210, needs=Needs.SWITCH),
        check_on_request(lambda _: foreign_report_faults(store.foreign_tunnel_reports()), order=1010),
        check_on_request(lambda _: boot_faults(loop), order=1020),
        check_on_request(lambda _: setting_faults(loop), order=1025),
        Check(lambda _: compile_faults(loop), order=1030),
        Check(lambda _: hang_faults(loop), order=1040),
        check_on_request(lambda _: protections.refused_protection_faults(loop), order=1055),
    )
