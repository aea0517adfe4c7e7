"""Wait until a sandbox has started, for callers that are shell scripts or are outside of it."""

import signal
import sys
from typing import Final

from vswitchctl.errors import UserError
from vswitchctl.runtime.sandbox import wait_for_start

WAIT_COMMAND: Final = (sys.executable, "-P", "-m", "vswitchctl.sandbox.wait")

if __name__ == "__main__":
    try:
        wait_for_start()
    except UserError as failure:
        sys.exit(str(failure))
    except KeyboardInterrupt:
        sys.exit(128 + signal.SIGINT)
