"""Run a program, pass SIGTERM on to it, and kill it if it does not exit: `guard.py SECONDS PROGRAM...`.

timeout(1) cannot do this job, because its uutils implementation passes the signal on only if it has a time
limit. This file runs as a script, and imports little so that a capture starts quickly.
"""

import os
import signal
import sys


def guard(seconds: float, command: list[str]) -> None:
    # Python would delay a handler if its signal arrived just before a blocking call, so wait for the signals.
    awaited = [signal.SIGTERM, signal.SIGALRM, signal.SIGCHLD]
    signal.pthread_sigmask(signal.SIG_BLOCK, awaited)
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)  # Linux does not send it to a process that ignores it.
    child = os.posix_spawn(command[0], command, os.environ, setsigmask=(), setsigdef=[signal.SIGPIPE])

    while os.waitpid(child, os.WNOHANG)[0] != child:
        received = signal.sigwait(awaited)
        if received == signal.SIGTERM:
            awaited.remove(signal.SIGTERM)
            os.kill(child, signal.SIGTERM)
            signal.setitimer(signal.ITIMER_REAL, seconds)
        elif received == signal.SIGALRM:
            os.kill(child, signal.SIGKILL)


if __name__ == "__main__":
    guard(float(sys.argv[1]), sys.argv[2:])
