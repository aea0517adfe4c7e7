"""Simulates three daemons that report what libvirt tells them about a VM."""

from vswitchctl.model.state.migrated_vms import CLUSTER, Move
from vswitchctl.topology.queries.current_hosts import find_current_host, find_last_move
from vswitchctl.vms.migration.state_machine import DesiredReports, Guest, GuestState, desired_reports

HOSTS = ("hv1", "hv2", "hv3")


class World:
    """Three daemons and what they say. states: what libvirt says of a guest, by host.

    ported: hosts whose daemon saw it come. silent: libvirts that do not answer. dead: hosts.
    """

    def __init__(self) -> None:
        self.said = {host: DesiredReports(frozenset(), frozenset()) for host in HOSTS}
        self.states = dict.fromkeys(HOSTS, GuestState.ABSENT) | {"hv1": GuestState.RUNNING}
        self.ported = {"hv1"}
        self.silent = set[str]()
        self.dead = set[str]()

    @property
    def at(self) -> str:
        return find_current_host([move for one in self.said.values() for move in one.moves], "hv1", "br1")

    def guest(self, host: str) -> Guest:
        """As a host sees it."""
        moves = tuple(move for one in self.said.values() for move in one.moves)
        arrivals = tuple(arrival for one in self.said.values() for arrival in one.arrivals)
        state = self.states[host]
        if state is GuestState.ABSENT:
            self.ported.discard(host)
        elif state is GuestState.COMING or self.at == host:
            self.ported.add(host)
        state = GuestState.UNKNOWN if host in self.silent else state
        return Guest("t", "db", "hv1", "br1", state, host in self.ported, moves, arrivals, "db", "red")

    def look(self, host: str) -> None:
        """One daemon looks at how things stand, and says what follows. What a dead one said stays."""
        if host not in self.dead:
            self.said[host] = desired_reports(host, [self.guest(host)])

    def settle(self) -> None:
        for _ in range(4):
            for host in HOSTS:
                self.look(host)
            self._act_as_cluster()

    def _act_as_cluster(self) -> None:
        """Hand over the VM of a dead host, and delete that record when the VM is back on its first host."""
        moves = [move for reports in self.said.values() for move in reports.moves]
        arrivals = [
            arrival for host in HOSTS if host not in self.dead for arrival in self.said[host].arrivals
        ]
        if self.at in self.dead and arrivals and arrivals[0].running:
            number = 1 + max((move.number for move in moves), default=0)
            move = Move(CLUSTER, "t", "db", number, arrivals[0].host, "br1")
            self.said[CLUSTER] = DesiredReports(frozenset([move]), frozenset())
        elif self.at == "hv1" and not self.said["hv1"].moves:
            self.said.pop(CLUSTER, None)

    def seal(self) -> None:
        """Make the last migration final, as a member does after a while."""
        move = find_last_move([move for one in self.said.values() for move in one.moves], "hv1", "br1")
        if move is not None:
            self.said[CLUSTER] = DesiredReports(frozenset([move._replace(host=CLUSTER)]), frozenset())

    def begin(self, source: str, target: str) -> None:
        """libvirt has made the guest there, and copies its memory."""
        self.states[target] = GuestState.COMING

    def switch(self, source: str, target: str) -> None:
        self.states[source] = GuestState.LEAVING

    def finish(self, source: str, target: str) -> None:
        self.states |= {target: GuestState.RUNNING, source: GuestState.ABSENT}

    def fail(self, source: str, target: str) -> None:
        self.states |= {target: GuestState.ABSENT, source: GuestState.RUNNING}
