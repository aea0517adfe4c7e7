"""The import takes a script's set-up, and neither saves nor leaves anything that rests on a guess."""

import subprocess
from pathlib import Path
from textwrap import dedent

import pytest

from tests.support.mininet_labs.importing import FIRST_LINE, Result, imported, refusal, script
from vswitchctl.topology.formats.mininet_import.call_sites import is_result_used

START = """\
net = Mininet(SingleSwitchTopo(2), link=lambda *ends, **options: TCLink(*ends, bw=10, **options))
h1, h2, s1 = net.get("h1", "h2", "s1")
net.start()
"""
AFTER_START = FIRST_LINE + 3


@pytest.fixture(autouse=True)
def in_empty_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def after_start(body: str) -> Result:
    return imported(script(START + dedent(body).lstrip("\n")), "--commands", "lab.sh")


def saved_lines() -> list[str]:
    return Path("lab.sh").read_text().rpartition("\n\n")[2].splitlines()


@pytest.mark.parametrize(
    ("program", "is_used"),
    [
        ("cmd()", False),
        ("print('got %s' % cmd().strip())", False),
        ("out = cmd()\nif out.strip():\n    print(f'{out}')", False),
        ("def run():\n    out = cmd()\n    return out\nrun()", False),
        ("[cmd() for _ in 'a']", False),
        ("for _ in range(1): cmd()", False),
        ("act(cmd())", True),
        ("print(act(cmd()))", True),
        ("cmd() or act()", True),
        ("out = cmd()\nname = out.strip()\nact(name)", True),
        ("if cmd():\n    flag = 1", True),
        ("for _ in 'a':\n    if cmd(): break", True),
        ("def run(): return cmd()\nact(run())", True),
        ("def run():\n    global out\n    out = cmd()\nrun()", True),
        ("out = cmd()\ndef get(): return out\nact(get())", True),
        ("def output(text): act(text)\noutput(cmd())", True),
        ("act.out = cmd()", True),
        ("out = cmd()\nact('%(out)s' % locals())", True),
        ("out = cmd()\nact(out := out)", True),
        ("act([cmd() for _ in 'a'])", True),
        ("act(*map(lambda _: cmd(), 'a'))", True),
        ("print(cmd(), file=act.log)", True),
        ("cmd().split()[0]", True),
        ("try:\n    first, = cmd().split()\nexcept ValueError:\n    act()", True),
        ("exec('cmd()')", True),
    ],
)
def test_only_a_result_that_is_discarded_or_printed_is_unused(
    tmp_path: Path, program: str, is_used: bool
) -> None:
    verdicts = []
    names = {"verdicts": verdicts, "is_result_used": is_result_used}
    # Like the import's own functions, these do not count as a part of the script.
    helpers = "def cmd():\n verdicts.append(is_result_used())\n return 'x'\ndef act(*_): pass\nact.log = None"
    exec(compile(helpers, "<frozen helpers>", "exec"), names)  # noqa: S102
    file = tmp_path / "program.py"
    file.write_text(program)
    exec(compile(program, file, "exec"), names)  # noqa: S102
    assert verdicts == [is_used]


def full(*values: str) -> object:
    return pytest.param(*values, marks=pytest.mark.full)


@pytest.mark.parametrize(
    ("step", "reason"),
    [
        ("h1.cmd('ls %s/*' % h1.cmd('mktemp -d').strip())", "uses the output of 'mktemp -d'"),
        full("if h1.pexec('false')[2]: sys.exit()", "uses the result of 'false'"),
        full("h1.cmd('ls ' + quietRun('pwd'))", "uses the result of 'pwd'"),
        full("h1.cmd('ls ' + os.popen('pwd').read())", "uses the result of 'pwd'"),
        full("if net.pingAll(): sys.exit()", "uses the result of the ping test"),
        full("h1.cmd('ls', *os.listdir('.'))", "which an earlier step may have changed"),
        full("h1.cmd('sleep 9 &'); h1.cmd('kill', h1.lastPid)", "uses the ID of a process"),
        full("if time.time() < 0: sys.exit()", "uses the time"),
        full("import datetime; h1.cmd(f'ls >{datetime.datetime.now():%H%M%S}')", "uses a time stamp"),
        full("import datetime; os.mkdir(datetime.datetime.now().isoformat())", "uses a time stamp"),
        full("os.system('mkdir new')", "runs 'mkdir new' outside its hosts"),
        full("s1.cmd('cp a b')", "runs 'cp a b' outside its hosts"),
        full("open('list', 'w').write('x')", "changes list"),
        full("log = open('list', 'w'); log.write('x'); h1.popen('date', stdout=log)", "changes list"),
        full("h1.popen('tee a').communicate(b'x')", "writes to the input of a process"),
        full("h1.popen('touch a', user='nobody')", "with the option 'user'"),
        full("subprocess.check_call(['ls', 'backup'])", "uses the result of 'ls backup'"),
    ],
)
def test_commands_after_a_step_that_cannot_be_repeated_are_comments(step: str, reason: str) -> None:
    notes = after_start(f"h2.cmd('touch before')\n{step}\nh2.cmd('true\\nrm after')").notes
    active = "\n".join(line for line in saved_lines() if not line.startswith("#"))
    assert "run h2 'touch before'" in active
    assert not any(word in active for word in ("rm after", "'ls ", "kill", "tee", "touch a"))
    assert "# rm after'" in saved_lines()
    for text in (notes, Path("lab.sh").read_text()):
        assert f"at lab.py:{AFTER_START + 1}, the script" in text
        assert reason in text


@pytest.mark.parametrize(
    ("step", "event"),
    [
        ("h1.intf().config(bw=5)", "changes the link parameters of h1-eth0 to bw=5"),
        full("h1.cmd('ping -c1 10.0.0.2')", "runs 'ping -c1 10.0.0.2'"),
        full("net.iperf()", "runs the iperf test"),
        full("s1.cmd('ifconfig s1-eth1 down; sleep 1; ifconfig s1-eth1 up')", "runs 'ifconfig s1-eth1 down"),
        full("net.delLinkBetween(h2, s1)", "deletes h2-eth0"),
        full("s1.stop()", "stops s1"),
    ],
)
def test_the_file_has_the_network_before_the_experiment(step: str, event: str) -> None:
    result = after_start(f"{step}\nh1.setIP('10.9.0.1')\nh1.intf().config(loss=100)\nh1.cmd('touch late')")
    assert [link["emulate"] for link in result.links] == [{"rate": "10mbit"}] * 2
    assert result.interface("h1-eth0")["ip"] == ["10.0.0.1/8"]
    assert f"ends before lab.py:{AFTER_START}, where the script {event}" in result.notes
    assert f"10.9.0.1/8' (lab.py:{AFTER_START + 1})" in result.notes
    assert f"loss=100 (lab.py:{AFTER_START + 2})" in result.notes
    assert "keep Mininet itself" in result.notes
    assert "# run h1 'touch late'" in saved_lines()


@pytest.mark.full
@pytest.mark.parametrize(
    ("body", "note"),
    [
        ("net.stop()\nMininet().start()", "goes on with 'Mininet().start()'"),
        ("for rate in (1, 2): h1.cmd(rate); net.stop()", "goes on with 'for rate in (1, 2):'"),
        ("Mininet().start()", "builds a second network"),
        (
            "time.sleep(5); h1.setIP('10.9.0.1')",
            f"after a pause or another command (h1 at lab.py:{AFTER_START})",
        ),
        ("h1.cmd('touch run%d' % len(os.listdir()))", "uses the list of the files in ."),
        ("h1.cmd('ip link set h1-eth0 arp off')", "answers ARP even for hosts that ignore it"),
        ("net.addHost('h3', colour='red')", "the parameter 'colour' (h3)"),
        ("h1.cmd('for m in 1400; do ip link set h1-eth0 mtu $m; done')", "may undo 'for m in 1400"),
    ],
)
def test_what_the_import_does_not_follow_has_a_note(body: str, note: str) -> None:
    assert note in after_start(body).notes


@pytest.mark.full
def test_a_port_or_a_switch_that_does_not_forward_under_mininet_connects_nothing() -> None:
    result = after_start("net.addLink(net.addHost('h3'), s1)\ns1.dpctl('add-flow', 'ip,actions=drop')")
    assert len(result.links) == 2
    assert "controller" in result.nodes["s1"]


def test_invented_results_stay_out_of_the_users_files() -> None:
    Path("old.txt").write_text("measured")
    result = after_start("""
        import pathlib, sqlite3, tempfile
        os.makedirs("results/today")
        os.chdir("results")
        pathlib.Path("today/loss.txt").write_text(f"loss {net.pingAll()}")
        assert open("today/loss.txt").read() == "loss 0.0"
        os.chdir("..")
        os.write(os.open("raw.txt", os.O_WRONLY | os.O_CREAT), b"0")
        open("old.txt", "r+").write("0")
        tempfile.NamedTemporaryFile(dir=".", delete=False).write(b"0")
        shutil.copy2("old.txt", "copy.txt")
        os.replace("raw.txt", "old.txt")
        sqlite3.connect("results.db")
    """)
    assert sorted(file.name for file in Path().iterdir()) == ["lab.py", "lab.sh", "lab.yaml", "old.txt"]
    assert Path("old.txt").read_text() == "measured"
    assert "a change to results/today/loss.txt" in result.notes
    assert f"everything after lab.py:{AFTER_START + 11}" in result.notes


@pytest.mark.full
def test_the_saved_script_runs_nothing_without_a_variable_of_the_user(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("RESULTS", "out")
    after_start("h1.cmd('ls $RESULTS/*')")
    monkeypatch.delenv("RESULTS")
    done = subprocess.run(["sh", "lab.sh"], capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout) == (1, "")
    assert "the variable RESULTS is not set" in done.stderr


@pytest.mark.full
def test_the_saved_script_runs_nothing_without_a_directory_that_the_lab_would_create() -> None:
    Path("out").mkdir()
    after_start("if not os.path.exists('out'): os.mkdir('out')\nh1.cmd('cd out; ls')")
    Path("out").rmdir()
    done = subprocess.run(["sh", "lab.sh"], capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout) == (1, "")
    assert "/out is missing" in done.stderr


@pytest.mark.full
def test_the_saved_script_spares_results_that_have_appeared_since_the_import() -> None:
    after_start("if not os.path.exists('results'): h1.cmd('echo header >results')")
    Path("results").write_text("measured")
    done = subprocess.run(["sh", "lab.sh"], capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout) == (1, "")
    assert "/results has appeared" in done.stderr


@pytest.mark.full
@pytest.mark.parametrize(
    "body",
    [
        "net.start(); s1.vsctl('del-port s1-eth1'); s1.vsctl('add-port s1 s1-eth1 tag=10')",
        "s1.intfOpts = lambda port: ' tag=10'; net.start()",
        "s1.vsctl('set port s1-eth1 tag=10'); net.start()",
    ],
)
def test_vlans_that_the_set_up_does_not_show_are_refused(body: str) -> None:
    network = """\
        from mininet.node import OVSBridge
        net = Mininet(SingleSwitchTopo(2), switch=OVSBridge, controller=None)
        s1 = net["s1"]
    """
    assert "cannot carry over the VLANs of 'ovs-vsctl" in refusal(script(dedent(network) + body))


@pytest.mark.full
def test_an_output_that_another_file_holds_counts_as_used() -> None:
    Path("more.py").write_text("from mininet.util import quietRun\nHERE = quietRun('uname')\n")
    after_start("import more\nh1.cmd('ls %s/*' % more.HERE)")
    assert "# run h1 'ls /*'" in saved_lines()


@pytest.mark.full
def test_a_script_that_checks_its_prerequisites_is_imported() -> None:
    checks = """\
        from mininet.node import OVSSwitch
        OVSSwitch.setup()
        assert quietRun("which sh").strip().endswith("/sh")
        assert os.system("command -v no-such-program >/dev/null")
        assert subprocess.Popen(["a-controller"]).poll() is None
    """
    assert len(imported(script(dedent(checks) + START)).links) == 2


@pytest.mark.full
@pytest.mark.parametrize(
    ("check", "reason"),
    [
        ("if not quietRun('which no-such-program'): exit()", "'no-such-program', which is not installed"),
        (
            "assert 'Linux' in quietRun('uname')",
            "uses the result of 'uname', but the import runs no commands",
        ),
    ],
)
def test_a_failed_check_is_refused_with_its_line_and_its_reason(check: str, reason: str) -> None:
    message = refusal(script(f"{check}\n{START}"))
    assert message.startswith(f"error: lab.py:{FIRST_LINE}:")
    assert reason in message
