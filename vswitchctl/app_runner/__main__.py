"""The process that `vswitchctl app run` becomes.

Apps run in green threads, so gevent must patch the standard library before anything that uses sockets or
threads is imported.
"""

import json
import sys

from gevent import monkey

from vswitchctl.app_runner.launch import Options
from vswitchctl.runtime.process_name import set_process_name

set_process_name(sys.argv[1])
options = Options(*json.loads(sys.argv[2]))
# As under Ryu, the threads of `threading` are green, so they can send messages. A debugger needs real ones.
has_green_threading = ["--enable-debugger"] not in options.settings
monkey.patch_all(thread=has_green_threading, queue=has_green_threading)

from vswitchctl.app_runner.green import ryu_hub  # noqa: E402

ryu_hub.install()

from vswitchctl.app_runner.manager import main  # noqa: E402

main(options)
