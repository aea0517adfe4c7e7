"""Checks that the daemons' logs and the history of migrations say nothing that has not happened."""

import re

from tests.support.routine.layout import MISSING_VLANS, VLANS
from tests.support.routine.site import Site

LOG_FILE = "var/lib/vswitchctl/daemon.log"
WARNING = re.compile(r"^\S+ \S+ (?:WARNING|ERROR|CRITICAL) .*", re.MULTILINE)

_LACKING = "|".join(map(str, (*MISSING_VLANS, VLANS["stage"])))
LACKING_VLAN = rf"\(vlan, down\): the physical LAN does not carry (the traffic of )?VLAN ({_LACKING}) "


class Records:
    def __init__(self, site: Site) -> None:
        self._site = site
        self._read_bytes = dict.fromkeys(site.hosts, 0)
        self._migrations = set[str]()
        self._read_warnings()  # Building the cluster is no routine work.

    def check_logs(self) -> None:
        """Fail on each new warning, unless the lab or the last operation has given a cause for it."""
        true_patterns = (LACKING_VLAN, *self._site.true_warnings)
        self._site.true_warnings.clear()
        false_warnings = []
        for line in self._read_warnings():
            if any(re.search(pattern, line) for pattern in true_patterns):
                self._site.journal.count("warnings", "true")
            else:
                false_warnings.append(line)
        assert not false_warnings, "\n".join(("the daemons have logged false warnings:", *false_warnings))

    def check_migrations(self) -> None:
        for record in self._site.lab.api("hv1", "/migrations"):
            if record["entity"] != "nodes/roamer":
                assert record["outcome"] == "finished", record
                self._migrations.add(record["id"])
        assert len(self._migrations) == self._site.journal.counts["migrations"]["of the VM"]

    def _read_warnings(self) -> list[str]:
        warnings = []
        for name, host in self._site.hosts.items():
            unread = (host.disk / LOG_FILE).read_bytes()[self._read_bytes[name] :]
            self._read_bytes[name] += len(unread)
            warnings += [f"{name}: {line}" for line in WARNING.findall(unread.decode())]
        return warnings
