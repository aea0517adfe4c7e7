"""Build a tree with Debian's Mininet for `mininet.py`, and remove it when the input ends.

The argument is a JSON object with `depth`, `fanout`, the controller's `port`, and the parameters of a `link`.
"""

from __future__ import annotations

import json
import sys

from mininet.link import Link, TCLink
from mininet.net import Mininet
from mininet.node import RemoteController
from mininet.topolib import TreeTopo


def main() -> None:
    options = json.loads(sys.argv[1])
    # Mininet would otherwise raise limits of the whole machine (`fixLimits`), which this tree does not need.
    Mininet.inited = True
    tree = TreeTopo(options["depth"], options["fanout"], sopts={"datapath": "user"}, lopts=options["link"])
    controller = RemoteController("c0", ip="127.0.0.1", port=options["port"])
    network = Mininet(tree, controller=controller, link=TCLink if options["link"] else Link)
    network.start()
    print("built", flush=True)
    sys.stdin.read()
    network.stop()


if __name__ == "__main__":
    main()
