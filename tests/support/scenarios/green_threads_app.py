"""An app that checks the behaviour of Ryu's threads while it is imported. It also passes on eventlet."""

import copy
import queue
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from http.client import HTTPConnection

import eventlet
import eventlet.tpool
import eventlet.wsgi
from eventlet.green import socket
from ryu.base.app_manager import RyuApp
from ryu.lib import hub

eventlet.monkey_patch()


def check_a_timeout_starts_when_it_is_created():
    timeout = hub.Timeout(0.01)
    try:
        hub.Event().wait()
    except hub.Timeout as raised:
        assert raised is timeout
    with eventlet.Timeout(0.01, False):
        time.sleep(1000)
    assert hub.Event().wait(0.01) is False


def check_kill_acts_at_once_and_does_not_wait():
    steps = []
    event = hub.Event()

    def stubborn():
        try:
            event.wait()
            steps.append("ran on")
        except hub.TaskExit:
            steps.append("killed")
        hub.sleep(1000)

    thread = hub.spawn(stubborn)
    hub.sleep(0.01)
    event.set()
    hub.kill(thread)
    assert steps == ["killed"]
    thread.kill()
    assert thread.dead


def check_a_thread_can_end_before_it_starts():
    steps = []
    killed = hub.spawn(steps.append, "killed")
    hub.kill(killed)
    cancelled = hub.spawn_after(0.01, steps.append, "cancelled")
    cancelled.cancel()
    hub.joinall([killed, cancelled, hub.spawn_after(0.02, steps.append, "late")])
    assert steps == ["late"]


def check_cancel_spares_a_running_thread():
    event = eventlet.Event()
    thread = eventlet.spawn(event.wait)
    eventlet.sleep(0.01)
    thread.cancel()
    event.send(7)
    assert thread.wait() == 7


def check_a_thread_ends_only_itself():
    assert hub.spawn(sys.exit, 3).wait() is None
    assert hub.spawn(lambda: hub.kill(hub.getcurrent()) or "ran on").wait() is None
    assert hub.spawn(dict, run=1, function=2).wait() == {"run": 1, "function": 2}


def check_the_standard_library_cooperates():
    results = queue.Queue()
    threading.Timer(0.01, results.put, ["timer"]).start()
    assert results.get() == "timer"
    with ThreadPoolExecutor(1) as executor:
        assert executor.submit(abs, -1).result() == 1
        hub.sleep(0.01)  # The idle worker must let this thread go on.


def check_pools_and_links():
    results = eventlet.queue.LightQueue()
    pool = eventlet.GreenPool(2)
    pool.spawn(abs, -1).link(lambda thread, label: results.put((label, thread.wait())), "linked")
    pool.waitall()
    assert results.get() == ("linked", 1)
    assert list(pool.imap(abs, [-1, -2, -3])) == [1, 2, 3]
    assert list(pool.starmap(pow, [(2, 3)])) == [8]
    assert pool
    assert eventlet.tpool.execute(abs, -4) == 4


def check_a_timeout_can_be_used_again():
    timeout = eventlet.Timeout(0.01, False)
    for _ in range(2):
        with timeout:
            time.sleep(1000)
    timeout.seconds = 1000
    timeout.start()
    time.sleep(0.03)
    assert timeout.pending
    timeout.cancel()


def check_the_threads_of_a_full_pool_can_spawn():
    pool = eventlet.GreenPool(1)

    def descend(depth):
        return depth and 1 + pool.spawn(descend, depth - 1).wait()

    pile = eventlet.GreenPile(pool)
    pile.spawn(descend, 3)
    pile.spawn(descend, 1)
    assert list(pile) == [3, 1]
    pool.waitall()
    assert pool.free() == 1


def check_a_real_thread_can_run_programs():
    assert eventlet.tpool.execute(subprocess.call, ["false"]) == 1
    assert eventlet.tpool.execute(lambda: subprocess.getoutput("echo text")) == "text"  # noqa: S605


def check_unlink_removes_only_its_link():
    labels = []

    def note(_thread, label):
        labels.append(label)

    thread = eventlet.spawn(abs, 1)
    thread.link(note, "removed")
    thread.link(note, "kept")
    assert thread.unlink(note, "removed")
    assert not thread.unlink(note, "removed")
    while not labels:
        hub.sleep(0.01)
    assert labels == ["kept"]


def check_queues_can_be_copied():
    for kind, first in ((hub.Queue, 2), (eventlet.queue.LifoQueue, 3), (eventlet.queue.PriorityQueue, 1)):
        original = kind(3)
        original.label = "mine"
        for number in (2, 1, 3):
            original.put(number)
        twin = copy.deepcopy(original)
        assert (twin.full(), twin.get(), twin.label, original.qsize()) == (True, first, "mine", 3)


def check_a_queue_without_room_makes_the_sender_wait():
    channel = hub.Queue(0)
    sender = hub.spawn(channel.put, 7)
    hub.sleep(0.01)
    assert not sender.dead
    assert channel.get() == 7


def check_an_event_can_be_used_again():
    event = eventlet.Event()
    waiting = eventlet.spawn(event.wait)
    eventlet.sleep(0.01)
    event.send(7)
    event.reset()
    assert waiting.wait() == 7
    assert eventlet.with_timeout(0.01, event.wait, timeout_value="late") == "late"


def check_a_thread_that_catches_everything_does_not_prevent_the_end():
    def stubborn():
        while True:
            with suppress(BaseException):
                time.sleep(1000)

    threading.Thread(target=stubborn).start()


def check_the_web_server_takes_inexact_answers():
    def site(environ, start_response):
        start_response(environ["PATH_INFO"][1:] + " Done", [("Content-Length", 4)])
        yield "text"

    server = eventlet.listen(("127.0.0.1", 0))
    hub.spawn(eventlet.wsgi.server, server, site, log_output=False)
    client = HTTPConnection(*server.getsockname())
    for status, body in ((200, b"text"), (204, b"")):
        client.request("GET", f"/{status}")
        response = client.getresponse()
        assert (response.status, response.read()) == (status, body)
    client.close()


def check_an_own_web_server():
    def site(environ, start_response):
        start_response("200 OK", [])
        return [environ["PATH_INFO"]]

    server = hub.eventlet.listen(("127.0.0.1", 0), socket.AF_INET)
    hub.spawn(eventlet.wsgi.server, server, site, log_output=False)
    client = HTTPConnection(*server.getsockname())
    client.request("GET", "/path")
    assert client.getresponse().read() == b"/path"
    client.close()


for name, check in list(globals().items()):
    if name.startswith("check_"):
        check()
        print("passed", name)


class Idle(RyuApp):
    pass
