"""Set the accepted warnings of a reply apart from the others."""

from vswitchctl.model.state.acceptances import Acceptances, WarningKey, accepted_reason
from vswitchctl.model.views.plan import PlanView
from vswitchctl.model.views.vms import NicView, VmView
from vswitchctl.model.warning_kinds import rank


def plan_with_acceptances(plan: PlanView, acceptances: Acceptances) -> PlanView:
    """Move the accepted warnings of a plan to their own field, and put the most serious others first."""
    shown = []
    accepted = []
    for warning in sorted(plan.warning_details, key=lambda warning: rank(warning.code)):
        key = WarningKey(warning.code, plan.topology, warning.entity)
        reason = "" if warning.consent else accepted_reason(acceptances, key, warning)
        if reason:
            accepted.append(warning.model_copy(update={"accepted": reason}))
        else:
            shown.append(warning)
    return plan.model_copy(update={"warning_details": tuple(shown), "accepted_warnings": tuple(accepted)})


def vm_with_acceptances(vm: VmView, acceptances: Acceptances) -> VmView:
    if not acceptances:
        return vm
    return vm.model_copy(update={"nics": tuple(_mark_nic(nic, acceptances) for nic in vm.nics)})


def _mark_nic(nic: NicView, acceptances: Acceptances) -> NicView:
    if nic.warning is None:
        return nic
    key = WarningKey(nic.warning.code, nic.topology, nic.entity)
    return nic.model_copy(update={"accepted": accepted_reason(acceptances, key, nic.warning)})
