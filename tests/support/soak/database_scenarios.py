"""The scenarios in which a database server or a writer fails at the worst moment of a write.

They assert little themselves, because `History` judges each reply and each generation.
"""

import json
import time
from collections.abc import Callable
from concurrent.futures import wait
from functools import partial

from tests.support.lab.stored_reports import stored_reports
from tests.support.soak.checks import await_convergence
from tests.support.soak.documents import MAIN, MEMBERS, namespace, repair
from tests.support.soak.hosts import Host
from tests.support.soak.site import Site
from tests.support.soak.steps import scenario
from tests.support.soak.writes import ALLOW_OUT, Write
from tests.support.waiting import PATIENCE, until

ELECTION_TIMEOUT = 1.0
"""A follower starts an election if its leader is silent for this many seconds (ovsdb(7))."""

TRANSACTION_SIZE = 600
"""A transaction has more bytes than this, and the other messages from a follower to its leader have fewer."""

MAX_ATTEMPTS = 6
POLL_INTERVAL = 0.005


def acl_write(site: Site, action: str) -> Write:
    rule = {"direction": "in", "action": action, "description": site.generate.label()}
    return Write(MAIN, "acls", "red-acl0", [rule, ALLOW_OUT], action)


@scenario()
def write_to_hanging_member(site):
    """Send a write to a member whose server hangs. It equals its copy, which the others have left behind."""
    hanging, other = site.rng.sample(site.unharmed(MEMBERS), 2)
    write = acl_write(site, "deny")
    site.insist(write, hanging)
    if site.rng.random() < 0.5:
        write = Write(MAIN, "file", value=site.newest(MAIN)[1], note="unchanged")
        site.insist(write, hanging)  # Afterwards, the file does not even change a line number.
    await_convergence(site)  # An unfinished status report would hold up all writes of the daemon.
    site.break_host(hanging, "stop", "db")
    site.insist(acl_write(site, "allow"), other)
    # Send only one write, because a write that reaches the hanging server holds up the next one.
    wait([site.start(partial(site.write, write, hanging))], PATIENCE)


@scenario()
def lose_reply_before_later_write(site):
    """Lose the reply to a write, and change the same ACL again before the first daemon can repeat it."""
    _lose_reply(
        site, lambda: acl_write(site, "allow"), lambda leader: site.insist(acl_write(site, "deny"), leader)
    )


@scenario()
def lose_reply_to_unrepeatable_write(site):
    """Lose the reply to a write that would be refused the second time."""

    def removal():
        name = f"{site.generate.label()}-lost"
        site.insist(Write(MAIN, "nodes", name, namespace("calm", "hv1", "calm-a")), site.hosts["hv1"])
        return Write(MAIN, "nodes", name, note="removal")

    def conditional_file():
        generation, document = site.newest(MAIN)
        acl = acl_write(site, "allow")
        changed = repair(document | {"acls": document["acls"] | {acl.name: acl.value}})
        return Write(MAIN, "file", value=changed, note="with If-Match", if_match=generation)

    _lose_reply(site, site.rng.choice((removal, conditional_file)), lambda leader: None)


@scenario()
def kill_writer_with_unstored_reports(site):
    """Kill a writer that has receipts from hosts, and check that these store their reports without it."""
    is_caught = any(_try_to_kill_writer(site) for _ in range(MAX_ATTEMPTS))
    assert is_caught, f"the machine is too slow to kill a writer in time in {MAX_ATTEMPTS} attempts"


def _try_to_kill_writer(site: Site) -> bool:
    """Return whether the writer has died with receipts. A stopped host makes it keep them for a moment."""
    writer = site.rng.choice(site.unharmed(MEMBERS))
    site.insist(acl_write(site, "allow"), writer)  # The writer opens its channels.
    await_convergence(site)
    others = sorted(set(site.newest(MAIN)[1]["hosts"]) - {writer.name})
    stopped, *working = site.rng.sample(others, len(others))
    site.break_host(site.hosts[stopped], "stop", "daemon")
    operation = site.write(acl_write(site, "deny"), writer).body

    def have_sent_receipts():
        hosts = writer.get(f"/operations/{operation['id']}")["hosts"]
        return all("has not reported" not in host["reason"] for host in hosts if host["host"] in working)

    def find_unstored():
        reports = stored_reports(site.lab, writer.name, MAIN)
        return [host for host in working if reports[host][0] < operation["generation"]]

    assert _soon(have_sent_receipts, PATIENCE), f"the operation does not show the progress of {working}"
    site.break_host(writer, "stop", "daemon")
    is_caught = bool(find_unstored())
    site.break_host(writer, "kill", "daemon")
    until(lambda: not find_unstored(), f"{working} have stored their reports")
    site.heal()
    return is_caught


def _lose_reply(site: Site, prepare: Callable[[], Write], meanwhile: Callable[[Host], None]) -> None:
    """Let the cluster store a write through a follower, and kill the follower's server before it replies.

    An attempt fails if the machine is so slow that the followers elect another leader.
    """
    is_lost = any(_try_to_lose_reply(site, prepare(), meanwhile) for _ in range(MAX_ATTEMPTS))
    assert is_lost, f"the machine is too slow to lose a reply in {MAX_ATTEMPTS} attempts"


def _try_to_lose_reply(site: Site, write: Write, meanwhile: Callable[[Host], None]) -> bool:
    await_convergence(site)
    leader, port = until(lambda: _find_leader(site), "the members have a leader")
    follower = site.rng.choice([host for host in site.unharmed(MEMBERS) if host != leader])
    generation = site.newest(MAIN)[0]
    site.break_host(leader, "stop", "db")
    request = site.start(partial(site.write, write, follower))
    _soon(lambda: _has_unread_transaction(leader, port), 0.8 * ELECTION_TIMEOUT)
    site.break_host(follower, "stop", "db")
    site.resume(leader)
    is_lost = _soon(lambda: site.newest(MAIN)[0] > generation, 2 * ELECTION_TIMEOUT) and not request.done()
    if is_lost:
        meanwhile(leader)
        site.break_host(follower, "kill", "db")
    site.heal()
    return is_lost


def _find_leader(site: Site) -> tuple[Host, int] | None:
    """Return the leader of the database and its Raft port."""
    done = site.lab.on("hv1", "vswitchctl", "db", "status", "--json")
    address, _, port = json.loads(done.stdout or "{}").get("leader", "").rpartition(":")
    names = [host.name for host in site.lab.view().hosts if address.endswith(f":{host.management}")]
    return (site.hosts[names[0]], int(port)) if names else None


def _has_unread_transaction(leader: Host, port: int) -> bool:
    """Check in the receive queues of the leader's Raft connections whether a transaction has arrived."""
    for line in leader.path("/proc/1/net/tcp").read_text().splitlines()[1:]:
        _, *addresses, _, queues = line.split()[:5]  # See proc_net(5).
        is_raft = any(address.endswith(f":{port:04X}") for address in addresses)
        if is_raft and int(queues.partition(":")[2], 16) > TRANSACTION_SIZE:
            return True
    return False


def _soon(condition: Callable[[], bool], seconds: float) -> bool:
    """Return whether a condition becomes true in time. `until` is too slow to race with an election."""
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(POLL_INTERVAL)
    return True
