"""An app that inserts a table. It copies the packets for node 'web' to node 'monitor'."""

from vswitchctl.pipeline.actions import output
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import flow
from vswitchctl.pipeline.registers import OUT_PORT
from vswitchctl.pipeline.stages import Stage
from vswitchctl.pipeline.tables import NEXT, Table

MIRROR = Table(115, "mirror", matches=frozenset({"out_port"}), sets=frozenset({"output"}), stage=Stage.OUTPUT)


class Mirror:
    name = "mirror"
    tables = (MIRROR,)

    def compile(self, switch):
        ports = {port.owner.entity: port for port in switch.ports}
        web, monitor = ports.get("links/br0--web:eth0"), ports.get("links/br0--monitor:eth0")
        if web and monitor:
            match, actions = {OUT_PORT: web.ofport}, [output(monitor.ofport)]
            yield flow(MIRROR, 100, match, actions, goto=NEXT, cookie=cookie(web.owner))


APP = Mirror()
