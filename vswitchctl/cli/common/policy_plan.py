"""Preview the change of one ACL or group."""

lazy from vswitchctl.api_client.client import Client
lazy from vswitchctl.model.state.intent import PolicyChange
lazy from vswitchctl.model.views.plan import PlanView
lazy from vswitchctl.model.views.topology import TopologyDocument


def read_current(client: Client, topology: str) -> tuple[int, TopologyDocument]:
    """Return the current generation of a topology, and its document with the lines of its objects."""
    generation = client.topology(topology).view.generation
    return generation, client.generation(topology, generation)


def plan_policy_change(
    client: Client, stored: TopologyDocument, change: PolicyChange, *, impact: bool = True
) -> PlanView:
    """Return the changes that setting or removing one ACL or group would cause.

    Without `impact`, the plan is only good for its interruptions, because it may leave out the other hosts.
    """
    # Drop the source lines of the old object and of its parts, such as the rules of an ACL.
    prefix = f"{change.entity}/"
    sources = {key: place for key, place in stored.sources.items() if not f"{key}/".startswith(prefix)}
    if change.value is not None:
        sources |= change.sources
    changed = stored.model_copy(update={"topology": change.applied(stored.topology), "sources": sources})
    if not impact:
        return client.plan(changed, brief=True)
    # An exact document that equals an earlier generation would pass as a rollback, unlike the change itself.
    plan = client.plan(changed.model_copy(update={"exact": False}), impact=True)
    return plan.model_copy(update={"undone": ()})


def plan_current_policy(client: Client, topology: str, change: PolicyChange) -> PlanView:
    """Return the plan of a change to the current generation, without the details of its impact."""
    _, stored = read_current(client, topology)
    return plan_policy_change(client, stored, change, impact=False)
