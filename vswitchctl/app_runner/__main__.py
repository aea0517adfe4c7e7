"""The process that `vswitchctl app run` becomes.

Ryu's libraries interrupt and kill green threads, which os-ken's native threads cannot do. eventlet must
therefore patch the standard library before anything else is imported.
"""

import os
import sys
import warnings

os.environ["OSKEN_HUB_TYPE"] = "eventlet"
with warnings.catch_warnings(action="ignore"):  # eventlet announces its deprecation.
    from os_ken.lib import hub

hub.patch(thread=False)  # This patches everything except threads, and the next call patches only those.
# As under Ryu, the threads of `threading` are green, so they can send messages. A debugger needs real ones.
if '"--enable-debugger"' not in sys.argv[1]:
    hub.patch(thread=True)

from vswitchctl.app_runner.manager import main  # noqa: E402

main(sys.argv[1])
