"""The report of a failed test shows the log and the thread stacks of each daemon."""

import pytest

from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import running
from tests.support.diagnostics import failure_sections

stack = fresh_stack


def sections_titled(prefix):
    return [text for title, text in failure_sections() if title.startswith(prefix)]


def test_a_daemon_writes_its_thread_stacks_and_keeps_running(stack):
    pid = stack.daemon_pid()
    (stacks,) = sections_titled("Thread stacks of the daemon")
    assert "reconcile/loop.py" in stacks
    assert stacks.count("most recent call first") > 1
    assert stack.get("/topologies") == []
    assert stack.daemon_pid() == pid


def test_the_log_of_a_daemon_that_has_crashed_is_shown(stack):
    stack.kill_daemon()
    with (stack.state_dir / "daemon.log").open("a") as log:
        log.write("the last words\n")
    (log_end,) = sections_titled(f"End of {stack.state_dir}/daemon.log")
    assert "the last words" in log_end
    stack.cli("up")


def test_a_failure_keeps_the_stacks_of_a_daemon_that_the_test_has_stopped_again():
    with pytest.raises(LookupError) as failure, running():
        raise LookupError
    assert "reconcile/loop.py" in "\n".join(failure.value.__notes__)
