"""A real Prometheus that scrapes the hosts of a lab, with the recording rules of the package."""

import json
import signal
import subprocess
import threading
import time
from contextlib import ExitStack, contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import httpx

from tests.support.alerts import CONFIGURATION, tool
from tests.support.lab.problem_reports import scrape
from tests.support.waiting import until

ADDRESS = "127.0.0.1:9091"
SCRAPE_INTERVAL = "10s"


def query(expression, *labels):
    """Return the value of each series by these labels, or nothing while Prometheus starts."""
    with suppress(httpx.HTTPError):
        reply = httpx.get(f"http://{ADDRESS}/api/v1/query", params={"query": expression}, trust_env=False)
        return {
            tuple(series["metric"].get(label, "") for label in labels): float(series["value"][1])
            for series in reply.raise_for_status().json()["data"]["result"]
        }
    return {}


def wait_for_scrapes(hosts):
    """Wait until each host has been scraped with counters that include all earlier traffic."""
    fresh = f"timestamp(vswitchctl_host_info) > {time.time() + 2}"
    until(lambda: len(query(fresh, "name")) == len(hosts), "Prometheus has scraped every host")


def _relay(lab):
    """Return a server for the path /HOST, because Prometheus cannot scrape a Unix socket."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            try:
                text = scrape(lab, self.path[1:])
            except httpx.HTTPError, OSError:
                self.send_error(503)
                return
            self.send_response(200)
            self.send_header("Content-Type", "text/plain; version=0.0.4")
            self.end_headers()
            self.wfile.write(text.encode())

        def log_message(self, *_):
            pass

    return ThreadingHTTPServer(("127.0.0.1", 0), Handler)


@contextmanager
def running_prometheus(lab, hosts, directory):
    """Yield a function that renames the scrape targets."""
    with ExitStack() as stack:
        relay = stack.enter_context(_relay(lab))
        threading.Thread(target=relay.serve_forever).start()
        stack.callback(relay.shutdown)
        rules = directory / "rules.yml"
        rules.write_text((CONFIGURATION / "vswitchctl.usage.yml").read_text().replace(": 1h", ": 2s"))
        target = f"127.0.0.1:{relay.server_port}"
        targets = [
            {"targets": [target], "labels": {"instance": host, "__metrics_path__": f"/{host}"}}
            for host in hosts
        ]
        job = {"job_name": "vswitchctl", "scrape_interval": SCRAPE_INTERVAL, "static_configs": targets}
        file = directory / "prometheus.yml"
        file.write_text(json.dumps({"rule_files": [str(rules)], "scrape_configs": [job]}))
        options = f"--config.file={file}", f"--storage.tsdb.path={directory}/data", "--log.level=warn"
        process = subprocess.Popen([tool("prometheus"), *options, f"--web.listen-address={ADDRESS}"])
        stack.enter_context(process)
        stack.callback(process.terminate)
        wait_for_scrapes(hosts)

        def rename_targets():
            file.write_text(file.read_text().replace('"instance": "', '"instance": "renamed-'))
            process.send_signal(signal.SIGHUP)
            until(
                lambda: len(query('up{instance=~"renamed-.*"} == 1', "instance")) == len(hosts), "new names"
            )

        yield rename_targets
