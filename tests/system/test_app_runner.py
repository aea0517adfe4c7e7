"""`app run` starts, configures and ends apps as ryu-manager does. These tests need no switch."""

import signal
import socket
from pathlib import Path

import httpx
import pytest

from tests.support.commands import run
from tests.support.paths import ROOT
from tests.support.scenarios.ryu_apps import HUB, controller, free_port, until_listening
from tests.support.waiting import until
from vswitchctl.app_runner.child import ChildApp
from vswitchctl.drivers.child_process import Children
from vswitchctl.errors import AppFailed
from vswitchctl.runtime.time_scale import scaled

ROUTES = """
import webob
from ryu.app.wsgi import ControllerBase, Response, WebSocketRPCClient, WSGIApplication, route, websocket
from ryu.base.app_manager import RyuApp

class Decorated(ControllerBase):
    @route("notes", "/notes/{number}", methods=["PUT"], requirements={"number": "[0-9]+"})
    def write(self, request, number, **_):
        self.data[number] = request.json
        return Response(content_type="application/json", body='"café"')

    @websocket("notes", "/live")
    def live(self, connection):
        WebSocketRPCClient(connection).serve_forever()

class Connected(ControllerBase):
    def read(self, request, **_):
        return webob.Response(json=self.data)

class Notes(RyuApp):
    _CONTEXTS = {"wsgi": WSGIApplication}

    def __init__(self, *args, wsgi, **kwargs):
        super().__init__(*args, **kwargs)
        notes = {}
        wsgi.register(Decorated, notes)
        wsgi.registory["Connected"] = notes
        wsgi.mapper.connect("notes", "/notes", controller=Connected, action="read")
"""

OPTIONS = """
from ryu import cfg
from ryu.base.app_manager import RyuApp

cfg.CONF.register_opts([cfg.IntOpt("period", default=1)], group="probe")
PERIOD = cfg.CONF.probe.period
cfg.CONF.register_cli_opts([cfg.StrOpt("weight", default="hop"), cfg.BoolOpt("fast", default=False)])
WEIGHT = cfg.CONF.weight

class Options(RyuApp):
    def __init__(self, *args, **kwargs):
        super().__init__(*args, **kwargs)
        self.logger.debug("settings: %s %s %s %s", PERIOD, WEIGHT, self.CONF.fast, self.CONF.k_paths)
"""

FLAGS = """
from ryu import cfg
cfg.CONF.register_cli_opt(cfg.IntOpt("k-paths", default=1))
"""

RECORDER = """
import atexit
import threading
from ryu.base.app_manager import RyuApp
from ryu.lib import hub

class Recorder(RyuApp):
    def __init__(self, *args, **kwargs):
        super().__init__(*args, **kwargs)
        self.cycle = self
        self.samples = open("samples", "w")
        self.samples.write("sample ")
        atexit.register(self.samples.write, "atexit")
        self.threads.append(hub.spawn(self.measure))
        threading.Thread(target=self.measure).start()

    def measure(self):
        try:
            while True:
                hub.sleep(100)
        finally:
            self.samples.write("finally ")

    def close(self):
        self.samples.write("close ")
"""

SPINNING = f"""
from pathlib import Path
from ryu.base.app_manager import RyuApp
from ryu.lib import hub

class Spinning(RyuApp):
    def start(self):
        super().start()
        hub.spawn(self.monitor)

    def monitor(self):
        hub.sleep({scaled(2.0)})
        Path(__file__).with_name("spins").touch()
        while True: pass
"""

FAILING = """
from ryu.base.app_manager import RyuApp

class Failing(RyuApp):
    def {method}(self, *args, **kwargs):
        {statement}
"""


def test_routes_answer_only_local_programs(tmp_path: Path) -> None:
    port = free_port()
    with (
        controller(tmp_path, {"notes.py": ROUTES}, "--wsapi-port", port),
        httpx.Client(base_url=f"http://127.0.0.1:{port}", trust_env=False) as http,
    ):
        assert "warning" not in until_listening(tmp_path)
        assert run("ss", "-Hltn", f"sport = {port}").split()[3] == f"127.0.0.1:{port}"
        assert http.put("/notes/1", json="first").json() == "café"
        assert http.put("/notes/one", json="x").status_code == 404
        assert http.post("/notes/1", json="x").status_code == 404
        assert http.get("/live").status_code == 400
        for headers in (
            {"Host": f"example.org:{port}"},
            {"Host": "localhost.example.org"},
            {"Origin": "http://example.org"},
            {"Origin": "null"},
            {"Sec-Fetch-Site": "cross-site"},
        ):
            assert http.put("/notes/2", json="foreign", headers=headers).status_code == 403, headers
        local_page = {"Origin": "http://localhost:3000", "Sec-Fetch-Site": "cross-site", "Host": "[::1]:80"}
        assert http.get("/notes", headers=local_page).json() == {"1": "first"}


@pytest.mark.parametrize(("host", "url_host"), [("127.0.0.1", "127.0.0.1"), ("::1", "[::1]")])
def test_routes_and_websockets_serve_only_root_and_the_user_of_the_app(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, host: str, url_host: str
) -> None:
    port = free_port()
    monkeypatch.setenv("SUDO_UID", "4321")

    def status(user: int, path: str) -> str:
        as_user = ("setpriv", f"--reuid={user}", f"--regid={user}", "--clear-groups")
        options = ("-q", "-gs", "--noproxy", "*", "-o", "/dev/null", "-w", "%{http_code}")
        return run(*as_user, "curl", *options, f"http://{url_host}:{port}{path}")

    with controller(tmp_path, {"notes.py": ROUTES}, "--wsapi-port", port, "--wsapi-host", host):
        until_listening(tmp_path)
        assert [status(user, "/notes") for user in (0, 4321, 65534)] == ["200", "200", "403"]
        # The WebSocket answers 400 to a request without a handshake, but only if the request gets that far.
        assert [status(user, "/live") for user in (0, 65534)] == ["400", "403"]


def test_without_a_port_the_app_runs_and_a_note_names_the_option(tmp_path: Path) -> None:
    with controller(tmp_path, {"notes.py": ROUTES}) as process:
        assert "only if you add --wsapi-port" in until_listening(tmp_path)
        assert f"pid={process.pid}," not in run("ss", "-Hltnp")


def test_an_unused_import_of_the_web_server_causes_no_note(tmp_path: Path) -> None:
    (tmp_path / "hub").mkdir()  # os-ken would take this folder for the module.
    with controller(tmp_path, {"hub.py": "from ryu.app.wsgi import route\n" + HUB}):
        assert "wsapi" not in until_listening(tmp_path)


def test_a_busy_port_is_refused(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0), reuse_port=True) as busy:
        port = str(busy.getsockname()[1])
        with controller(tmp_path, {"notes.py": ROUTES}, "--wsapi-port", port) as process:
            assert process.wait() == 1
    assert "choose another --wsapi-port" in (tmp_path / "output").read_text()


def test_an_app_gets_the_options_of_ryu_manager(tmp_path: Path) -> None:
    (tmp_path / "project").mkdir()
    (tmp_path / "project/options.py").write_text(OPTIONS)
    (tmp_path / "flags.py").write_text(FLAGS)
    (tmp_path / "app.conf").write_text("\ufeff[probe]\r\nperiod = 7\n")
    port = free_port()
    words = f"""--weight delay --k-paths=3 project.options --fast --user-flags flags.py --config-file app.conf
        --verbose --log-file log --ofp-tcp-listen-port {port} --enable-debugger"""
    with controller(tmp_path, {}, *words.split()):
        output = until_listening(tmp_path)
        socket.create_connection(("127.0.0.1", int(port))).close()
    assert "\nwarning: any local user could take this TCP port" in output
    assert "settings: 7 delay True 3" in (tmp_path / "log").read_text()


LATE_OPTION = "from ryu import cfg; cfg.CONF.register_opt(cfg.IntOpt('period'), 'probe')\n" + HUB


@pytest.mark.parametrize(
    ("source", "setting"),
    [(OPTIONS, "[probe]\nperiod"), (LATE_OPTION, "[probe]\nperiod"), (HUB, "[DEFAULT]\nwsapi_port")],
    ids=["read-at-once", "read-later", "also-an-option"],
)
def test_a_bad_value_in_the_configuration_gets_one_line(tmp_path: Path, source: str, setting: str) -> None:
    (tmp_path / "app.conf").write_text(f"{setting} = 7 # why\n")
    with controller(tmp_path, {"app.py": source}, "--config-file", "app.conf") as process:
        assert process.wait() == 1
    lines = (tmp_path / "output").read_text().splitlines()
    (line,) = [line for line in lines if not line.startswith(("loading app", "instantiating app"))]
    assert line.startswith("error: ")
    assert setting.split()[1] in line
    assert "7 # why" in line
    assert "LocationInfo" not in line


@pytest.mark.ci
def test_threads_behave_as_under_ryu(tmp_path: Path) -> None:
    source = (ROOT / "tests/support/scenarios/green_threads_app.py").read_text()
    with controller(tmp_path, {"app.py": source}) as process:
        output = until_listening(tmp_path)
        process.terminate()
        assert process.wait() == 0
    assert output.count("passed check_") == source.count("def check_")
    assert (tmp_path / "output").read_text() == output


def test_samples_come_from_the_checkout_and_run_once_under_any_name(tmp_path: Path) -> None:
    samples = tmp_path / "checkout/ryu/app"
    samples.mkdir(parents=True)
    (samples / "wsgi.py").write_text("raise SystemExit('the web server of the checkout is in use')")
    (samples / "notes.py").write_text(ROUTES)
    names = ("ryu.app.notes", "ryu.app.rest_topology", "ryu.app.ws_topology", "ryu.topology.switches")
    requiring = f"{HUB}\nfrom ryu.base import app_manager\nfor name in {names}: app_manager.require_app(name)"
    options = ("--ryu-source", "checkout", "--observe-links", "os_ken.app.rest_topology")
    with controller(tmp_path, {"hub.py": requiring}, *options):
        output = until_listening(tmp_path)
    for app in ("Hub", "Notes", "TopologyAPI", "WebSocketTopology", "Switches"):
        assert output.count(f" of {app}\n") == 1


@pytest.mark.parametrize("stop", [signal.SIGINT, signal.SIGTERM])
def test_an_app_keeps_what_it_has_recorded(tmp_path: Path, stop: signal.Signals) -> None:
    with controller(tmp_path, {"recorder.py": RECORDER}, "--observe-links") as process:
        output = until_listening(tmp_path)
        process.send_signal(stop)
        assert process.wait() == 0
    assert (tmp_path / "samples").read_text() == "sample close finally finally atexit"
    assert (tmp_path / "output").read_text() == output


def test_a_failure_of_one_app_does_not_keep_another_from_closing(tmp_path: Path) -> None:
    failing = FAILING.format(method="close", statement="1 / 0")
    with controller(tmp_path, {"failing.py": failing, "recorder.py": RECORDER}) as process:
        until_listening(tmp_path)
        process.send_signal(signal.SIGINT)
        assert process.wait() == 1
    assert "ZeroDivisionError" in (tmp_path / "output").read_text()
    assert "close" in (tmp_path / "samples").read_text()


def test_ctrl_c_ends_an_app_that_never_finishes_its_start(tmp_path: Path) -> None:
    statement = "import time; print('sleeping'); time.sleep(1000)"
    sources = {"recorder.py": RECORDER, "slow.py": FAILING.format(method="__init__", statement=statement)}
    with controller(tmp_path, sources) as process:
        until(lambda: "sleeping" in (tmp_path / "output").read_text(), "the app is starting", 60)
        process.send_signal(signal.SIGINT)
        assert process.wait() == 0
    assert "close" in (tmp_path / "samples").read_text()


@pytest.mark.parametrize("encoding", ["utf-16", "cp1252"])
def test_an_app_in_another_encoding_gets_one_line(tmp_path: Path, encoding: str) -> None:
    (tmp_path / "app.py").write_text('PLACE = "Zürich"', encoding)
    with controller(tmp_path, {}, "app.py") as process:
        assert process.wait() == 1
    (line,) = (tmp_path / "output").read_text().splitlines()
    assert "app.py" in line
    assert line.endswith("as UTF-8")


def test_the_log_names_a_thread_that_hangs_between_events(tmp_path: Path) -> None:
    with controller(tmp_path, {"app.py": SPINNING}):
        until((tmp_path / "spins").exists, "the thread hangs", 60)
        until(lambda: "now at app.py:14" in (tmp_path / "output").read_text(), "the log names the line", 20)


def test_a_check_fails_on_a_thread_that_has_just_begun_to_hang(tmp_path: Path) -> None:
    (tmp_path / "app.py").write_text(SPINNING)
    with Children() as children:
        app = ChildApp(f"unix:{tmp_path}/app.sock", [str(tmp_path / "app.py")], children)
        until((tmp_path / "spins").exists, "the thread hangs", 60)
        with pytest.raises(AppFailed, match=r"now at \S*app\.py:14"):
            app.check()


@pytest.mark.parametrize("source", ["1 / 0", FAILING.format(method="__init__", statement="1 / 0")])
def test_a_traceback_begins_in_the_app(tmp_path: Path, source: str) -> None:
    with controller(tmp_path, {"app.py": source}) as process:
        assert process.wait() == 1
    lines = (tmp_path / "output").read_text().splitlines()
    assert [line.split('"')[1] for line in lines if line.startswith("  File")] == [str(tmp_path / "app.py")]
    assert lines[-1] == "ZeroDivisionError: division by zero"


REFUSALS = {
    "library": ("import absent_library", "", "app.py, line 1: the module absent_library is not installed"),
    "compiled": ("open('fast.cpython-311-x.so', 'w').close()\nimport fast", "", "compiled for Python 3.11"),
    "print": ("\nprint 'hello'", "", "app.py, line 2: Missing parentheses"),
    "python-2": ("import urllib2", "", "exists only in Python 2"),
    "sample": ("from ryu.app import rest_router", "", "ryu.app.rest_router; if it is a sample app"),
    "part": ("import ryu.cmd.manager", "", "ryu.cmd is a part of Ryu that os-ken does not have"),
    "eventlet": ("import eventlet.db_pool", "", "app.py, line 1: this part of eventlet is missing"),
    "empty": ("", "", "defines no subclass of RyuApp"),
    "module": (HUB, "absent.module", "absent.module is neither a file nor a module"),
    "option": (HUB, "--wieght delay", "cannot use '--wieght delay'"),
    "value": (HUB, "--default-log-level loud", "cannot use '--default-log-level loud'"),
    "config": (HUB, "--config-file absent.conf", "absent.conf"),
    "config-folder": (HUB, "--config-file .", "check the file of --config-file"),
    "replaced": (HUB, "--ctl-cert app.crt", "use --certificate"),
    "web-host": (HUB, "--wsapi-host 0.0.0.0", "only on loopback"),
    "ofp-host": (HUB, "--ofp-listen-host 192.0.2.1", "only on a loopback address"),
    "two-addresses": (HUB, "--ofp-tcp-listen-port 6633 --listen tcp:127.0.0.1:6653", "only one address"),
    "tcp": (HUB, "--listen tcp:192.0.2.1:6653", "only on a loopback address"),
    "ssl": (HUB, "--listen ssl:127.0.0.1:6653", "--switch-ca"),
}


@pytest.mark.parametrize(("source", "options", "error"), REFUSALS.values(), ids=REFUSALS)
def test_an_app_that_cannot_run_gets_the_reason(
    tmp_path: Path, source: str, options: str, error: str
) -> None:
    with controller(tmp_path, {"app.py": source}, *options.split()) as process:
        assert process.wait() == 1
    output = (tmp_path / "output").read_text()
    (line,) = [line for line in output.splitlines() if not line.startswith("loading app")]
    assert line.startswith("error: ")
    assert error in line
