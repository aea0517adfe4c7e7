"""Check that a problem on a host of the lab reaches the daemon's log and fires an alert."""

import re

from tests.support.alerts import LONG_ENOUGH, assert_alert, assert_no_alert, samples
from tests.support.api.rest import rest
from tests.support.waiting import until
from vswitchctl.lab.lab import API_SOCKET

LOG_FILE = "/var/lib/vswitchctl/daemon.log"


def scrape(lab, host):
    with rest(lab.machine(host).path(API_SOCKET)) as http:
        return http.get("http://vswitchctl/metrics").raise_for_status().text


class ProblemReports:
    """The log and the metrics of one host, from the moment at which this object is created."""

    def __init__(self, lab, host):
        self._lab, self._host = lab, host
        self._log_start = len(self._log())

    def _log(self):
        return self._lab.machine(self._host).path(LOG_FILE).read_text()

    def lines(self, pattern):
        return re.findall(f"^.*{pattern}.*$", self._log()[self._log_start :], re.MULTILINE)

    def wait_for_start(self, kind, words=(), meanwhile=None):
        """Wait for the line about the start of a problem, without any request to the daemon.

        The function `meanwhile` is called each time that the line is still missing.
        """

        def find():
            for line in self.lines(rf" (?:WARNING|ERROR) \S+ problem (?:began|changed) \({kind},"):
                if all(word in line for word in words):
                    return line
            if meanwhile:
                meanwhile()
            return None

        return until(find, f"{self._host} logs a problem of the kind {kind} with the words {words}")

    def wait_for_end(self, kind):
        until(
            lambda: self.lines(rf" INFO \S+ problem ended \({kind},"), f"{self._host} logs the end of {kind}"
        )

    def scrape_with(self, kind):
        def find():
            text = scrape(self._lab, self._host)
            problems = samples(text, "vswitchctl_problem")
            return any(problem.labels["kind"] == kind for problem in problems) and text

        return until(find, f"the metrics of {self._host} have a problem of the kind {kind}")

    def clear_scrape(self):
        def find():
            text = scrape(self._lab, self._host)
            return not samples(text, "vswitchctl_problem") and text

        return until(find, f"the metrics of {self._host} have no problem")

    def check_start(self, kind, words=(), **labels):
        """Check the log and the alert. The scrapes alternate, because changing labels would reset `for`.

        The earlier scrape is the last one before the log confirms the problem. A fault can have another cause
        at its very beginning, as when one tunnel of a host times out before the others.
        """
        earlier = latest = self.scrape_with(kind)

        def scrape_again():
            # Whether `latest` preceded the line is known only after the log has been read again.
            nonlocal earlier, latest
            earlier = latest
            latest = self.scrape_with(kind)

        self.wait_for_start(kind, words, meanwhile=scrape_again)
        assert_alert([earlier, self.scrape_with(kind)] * (LONG_ENOUGH // 2), kind=kind, **labels)

    def check_end(self, kind):
        assert_no_alert([self.clear_scrape()] * LONG_ENOUGH)
        self.wait_for_end(kind)
