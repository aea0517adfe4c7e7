"""The operations that change a topology or migrate a namespace."""

from dataclasses import replace
from functools import partial

from tests.support.soak.documents import HOSTS, MAIN, SECOND, assigned_addresses, first_document, render
from tests.support.soak.edits import edited
from tests.support.soak.hosts import NOT_SENT, Host
from tests.support.soak.site import Site
from tests.support.soak.steps import operation
from tests.support.soak.writes import Outcome, Write, outcome_of
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

CONFIRM_SECONDS = 2
WAIT_SECONDS = round(scaled(20))


def _choose_document(site: Site) -> dict:
    """Return the newest document of a topology that exists."""
    second = site.newest(SECOND)[1] if site.generate.chance(0.2) else None
    return second or site.newest(MAIN)[1]


def _sent(site: Site, write: Write, host: Host | None = None) -> list:
    """Return the request for a write, with a random receiver and random options."""
    chance = site.generate.chance
    host = host or site.rng.choice(site.listening(HOSTS) if chance(0.05) else site.listening())
    generation, document = site.newest(write.topology) if chance(0.25) else (None, None)
    write.if_match = generation if document else None
    write.wait_seconds = WAIT_SECONDS if not site.faults and chance(0.5) else 0
    return [partial(site.write, write, host)]


def _file_write(site: Site, document: dict) -> Write:
    name, changed = edited(document, site.edits, site.generate)
    site.journal.count("edits of files", name)
    if site.generate.chance(0.3):
        site.commented ^= {site.rng.choice([*changed["nodes"], *changed["acls"], *changed["networks"], ""])}
    return Write(document["name"], "file", value=changed, note=name, commented=frozenset(site.commented))


def _acl_write(site: Site, document: dict) -> Write:
    return Write(document["name"], "acls", *site.generate.acl(document))


def _group_write(site: Site, document: dict) -> Write:
    return Write(document["name"], "groups", *site.generate.group(document))


def _node_write(site: Site, document: dict) -> Write:
    if node := site.generate.node(document):
        return Write(document["name"], "nodes", site.generate.node_name(document), node)
    return _file_write(site, document)


def _removal(site: Site, document: dict) -> Write:
    section = site.rng.choice(("nodes", "nodes", "acls", "groups"))
    if name := site.generate.pick(document[section]):
        return Write(document["name"], section, name, note="removal")
    return _file_write(site, document)


@operation(13)
def apply_file(site):
    return _sent(site, _file_write(site, _choose_document(site)))


@operation(2)
def plan_and_apply_file(site):
    write, host = _file_write(site, _choose_document(site)), site.rng.choice(site.listening())

    def plan_and_apply():
        reply = host.request("POST", f"/topologies:plan?file={write.topology}.yaml", render(write.value)[0])
        assert reply.status != 500, f"the plan of '{write}' caused an internal error: {reply.body}"
        site.write(write, host)

    return [plan_and_apply]


@operation()
def apply_with_confirmation(site):
    write = replace(_file_write(site, _choose_document(site)), confirm_seconds=CONFIRM_SECONDS)
    host, confirmer = site.rng.choices(site.listening(), k=2)
    ending = site.rng.choice(("confirm", "wait for the rollback", "go on"))

    def is_settled():
        return site.faults or not any(one.get("confirm_by") for one in host.get("/topologies") or ())

    def apply_and_end():
        site.write(write, host)
        if write.outcome is Outcome.ACKNOWLEDGED and ending == "confirm":
            write.confirmation = outcome_of(
                confirmer.request("POST", f"/topologies/{write.topology}:confirm")
            )
            site.journal.note(f"  the confirmation on {confirmer.name} is {write.confirmation}")
        elif ending == "wait for the rollback":
            until(is_settled, f"'{write}' is rolled back")

    return [apply_and_end]


@operation(4)
def set_acl(site):
    return _sent(site, _acl_write(site, _choose_document(site)))


@operation(2)
def set_group(site):
    return _sent(site, _group_write(site, _choose_document(site)))


@operation(4)
def set_node(site):
    return _sent(site, _node_write(site, _choose_document(site)))


@operation(3)
def set_place_of_node(site):
    """Move an existing namespace or change whether it is movable, preferably one with an ACL."""
    document = _choose_document(site)
    nodes = {name: node for name, node in document["nodes"].items() if node["kind"] == "namespace"}
    filtered = [name for name, node in nodes.items() if "acls" in node["interfaces"]["eth0"]]
    if not (name := site.generate.pick(filtered) or site.generate.pick(nodes)):
        return []
    node = {key: value for key, value in nodes[name].items() if key != "standalone"}
    if site.generate.chance(0.5):
        node["bridge"] = site.rng.choice(document["hosts"])
    elif not node.pop("movable", False):
        node["movable"] = True
    return _sent(site, Write(document["name"], "nodes", name, node, "place"))


@operation(3)
def set_vm_address(site):
    document, vm = site.newest(MAIN)[1], site.generate.vm()
    if vm in assigned_addresses(document) and site.generate.chance(0.4):
        return _sent(site, Write(MAIN, "addresses", vm, note="removal"))
    return _sent(site, Write(MAIN, "addresses", vm, [site.generate.vm_address(document)]))


@operation(3)
def remove_entity(site):
    return _sent(site, _removal(site, _choose_document(site)))


@operation(2)
def roll_back(site):
    topology = _choose_document(site)["name"]
    generation = max(1, site.newest(topology)[0] - site.rng.randint(1, 6))
    return _sent(site, Write(topology, "rollback", generation))


@operation(2)
def repeat_write(site):
    """Send a recent write again. It changes nothing, unless a later write has changed the same entity."""
    recent = [write for write in site.histories[MAIN].unchecked[-3:] if not write.confirm_seconds]
    return _sent(site, replace(site.rng.choice(recent), note="again")) if recent else []


@operation(3)
def write_concurrently(site):
    """Send a different write to each member at the same time."""
    document, makers = _choose_document(site), (_file_write, _acl_write, _group_write, _node_write, _removal)
    writes = [make(site, document) for make in site.rng.choices(makers, (3, 1, 1, 3, 2), k=3)]
    pairs = zip(writes, site.listening(), strict=False)
    return [request for write, host in pairs for request in _sent(site, write, host)]


@operation()
def write_with_command(site):
    make = site.rng.choice((_file_write, _acl_write, _group_write, _node_write))
    write, host = make(site, _choose_document(site)), site.rng.choice(site.listening())
    if site.faults:  # The command runs in the driver's thread, where its timeouts would hold up the round.
        return _sent(site, write, host)
    site.write(write, host, partial(write.run_command, directory=site.lab.file.parent))
    return []


@operation()
def destroy_or_restore_second_topology(site):
    generation, document = site.newest(SECOND)
    if document:
        return _sent(site, Write(SECOND, "destroy"))
    if generation and site.generate.chance(0.5):
        return _sent(site, Write(SECOND, "rollback", generation - 1))
    return _sent(site, Write(SECOND, "file", value=first_document(SECOND), note="first"))


@operation(3)
def migrate_namespace(site):
    document = _choose_document(site)
    name = site.generate.pick(name for name, node in document["nodes"].items() if node.get("movable"))
    host, target = site.rng.choice(site.listening()), site.rng.choice(document["hosts"])
    return [partial(migrate, site, host, document["name"], name, target)] if name else []


def migrate(site: Site, host: Host, topology: str, name: str, target: str) -> bool:
    """Ask `host` to migrate a namespace, and return whether the namespace has certainly arrived."""
    generation = site.newest(topology)[0]
    reply = host.request("POST", f"/vms/{name}/migration", {"to": target})
    is_done = reply.status == 200 and '"done"' in reply.body
    result = "done" if is_done else repr(reply.detail[-200:])
    site.journal.note(f"  {host.name} migrates {name} to {target}: {reply.status}, {result}")
    site.journal.count("migrations of namespaces", "done" if is_done else "not done")
    if reply.status == NOT_SENT or 400 <= reply.status < 500:
        return False
    newest = max(site.newest(topology)[0], site.histories[topology].acknowledged)
    is_certain = is_done and not site.faults and newest == generation
    site.places.migrated(topology, name, range(generation, newest + 1), target if is_certain else None)
    return is_certain
