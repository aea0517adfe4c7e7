"""Read the hosts for a bundle from a host whose daemon is down."""

import json
from collections.abc import Generator, Iterator

from vswitchctl.api_client.transport import API_PREFIX
from vswitchctl.cli.bundle.sources import PROBE, HostList, Request
from vswitchctl.cluster.daemons.peers import Peers
from vswitchctl.diagnostics.doctor.bundle.report import read_report
from vswitchctl.diagnostics.doctor.findings import diagnose_without_daemon
from vswitchctl.diagnostics.doctor.switch_facts import switch_facts
from vswitchctl.diagnostics.telemetry.journal import MAX_EVENTS
from vswitchctl.diagnostics.telemetry.journal_file import JournalFile
from vswitchctl.drivers.unixctl import Unixctl
from vswitchctl.errors import Unreachable, VswitchctlError
from vswitchctl.hosts.recovery.saved_intent import FILE_NAME
from vswitchctl.intent.copies.saved_rows import RowFile
from vswitchctl.intent.topologies.tables import HOST
from vswitchctl.model.state.hosts import PeerRequest, StoredHost
from vswitchctl.pki.directory import Directory
from vswitchctl.settings import Settings


class WithoutDaemon:
    """Reads this host's files and switch, and asks the other hosts with this host's certificate."""

    def __init__(self, settings: Settings, daemon_error: str) -> None:
        self._settings = settings
        self._daemon_error = daemon_error
        self._peers = Peers(settings.host, self._saved_hosts, Directory(settings.pki_dir))

    def close(self) -> None:
        self._peers.close()

    def hosts(self) -> HostList:
        own = self._settings.host
        if not self._settings.peer_listen:
            return HostList({own})
        try:
            return HostList({own, *self._saved_hosts()})
        except VswitchctlError as error:
            return HostList({own}, error.message)

    def read(self, host: str | None, request: Request) -> Generator[str]:
        if host is None or host == self._settings.host:
            yield from self._read_here(request)
            return
        question = PeerRequest(
            API_PREFIX + request.path, tuple(request.query.items()), seconds=request.seconds
        )
        for line in self._peers.ask(host, question).lines():
            yield line.decode(errors="replace")

    def _saved_hosts(self) -> dict[str, StoredHost]:
        """Return the hosts from the rows that the daemon has saved, which needs no database."""
        file = self._settings.state_dir / FILE_NAME
        if not file.exists():
            raise Unreachable(f"the daemon has not saved the list of hosts in {file}")
        hosts = {}
        for table, _, row in RowFile(file).read():
            if table == HOST:
                hosts[row["name"]] = StoredHost(row["name"], row["version"], row["address"])
        return hosts

    def _read_here(self, request: Request) -> Iterator[str]:
        settings = self._settings
        match request.path:
            case PROBE.path:
                return
            case "/doctor:report":
                yield read_report(settings).model_dump_json()
            case "/doctor":
                for finding in diagnose_without_daemon(settings, self._daemon_error):
                    yield finding.model_dump_json()
            case "/events":
                for event in JournalFile(settings.state_dir).journal.latest(MAX_EVENTS):
                    yield event.line
            case "/flows":
                yield from self._read_flows()
            case _:
                raise Unreachable(self._daemon_error)

    def _read_flows(self) -> Iterator[str]:
        """Yield the flows of our bridges in the words of Open vSwitch (ovs-vswitchd(8))."""
        switch = switch_facts(self._settings.ovs_remote, self._settings.ovs_rundir)
        if switch.unknown:
            raise Unreachable(switch.unknown)
        appctl = Unixctl(self._settings.ovs_rundir)
        for bridge in switch.bridges:
            if bridge.owner is not None:
                for flow in appctl.lines("bridge/dump-flows", bridge.name):
                    yield json.dumps({"bridge": bridge.name, "flow": flow})
