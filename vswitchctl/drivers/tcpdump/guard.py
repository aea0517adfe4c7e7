"""Run a program, pass SIGTERM on to it, and kill it if it does not exit: `guard.py SECONDS PROGRAM...`.

timeout(1) cannot do this job, because its uutils implementation passes the signal on only if it has a time
limit. This file runs as a script, and imports little so that a capture starts quickly.
"""

import os
import signal
import sys


def guard(seconds: float, command: list[str]) -> None:
    # Defer SIGTERM until the child exists and the handler is installed.
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    child = os.posix_spawn(command[0], command, os.environ, setsigmask=(), setsigdef=[signal.SIGPIPE])

    def stop(*_: object) -> None:
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        os.kill(child, signal.SIGTERM)
        signal.setitimer(signal.ITIMER_REAL, seconds)

    signal.signal(signal.SIGALRM, lambda *_: os.kill(child, signal.SIGKILL))
    signal.signal(signal.SIGTERM, stop)
    signal.pthread_sigmask(signal.SIG_SETMASK, ())
    # The child stays a zombie until the signals are blocked, so that a late one cannot hit another process.
    os.waitid(os.P_PID, child, os.WEXITED | os.WNOWAIT)
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM, signal.SIGALRM])
    os.waitpid(child, 0)


if __name__ == "__main__":
    guard(float(sys.argv[1]), sys.argv[2:])
