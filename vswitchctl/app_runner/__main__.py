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

hub.patch(thread=False)

from vswitchctl.app_runner.manager import main  # noqa: E402

main(sys.argv[1])
