"""The flows that hold a link between bridges down, and that keep forged BFD frames off veth links."""

from collections.abc import Iterator
from dataclasses import dataclass

from vswitchctl.model.flow import Flow
from vswitchctl.model.state.link_failover import BFD_MAC, LinkDrops
from vswitchctl.model.switch import Switch
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import Template, Var
from vswitchctl.pipeline.fields import ETH_DST, IN_PORT
from vswitchctl.pipeline.tables import CLASSIFY, Table

# These priorities are above all others in table classify.
FORGED_BFD = 1000
HELD = 1001

# Real BFD frames never reach a table (process_special in ofproto/ofproto-dpif-xlate.c of Open vSwitch).
_FORGED_BFD = Template(CLASSIFY, FORGED_BFD, {ETH_DST: int(BFD_MAC.replace(":", ""), 16)})
_HELD = Template(CLASSIFY, HELD, {IN_PORT: Var("port")})


@dataclass(frozen=True)
class Links:
    """The app for links between bridges. It has flows only on a bridge with BFD or with a held link."""

    name: str = "links"
    tables: tuple[Table, ...] = ()
    reads: tuple[str, ...] = ("owner", "features")

    def compile(self, switch: Switch) -> Iterator[Flow]:
        drops: LinkDrops | None = switch.features.get("links")
        if drops is None:
            return
        if drops.has_bfd:
            yield _FORGED_BFD(cookie(switch.owner))
        for port, link in drops.held:
            yield _HELD(cookie(link), port=port)


APP = Links()
