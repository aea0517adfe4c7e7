"""The conntrack actions and the matches that all NAT flows share."""

from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import Action, ct, ct_clear, load
from vswitchctl.pipeline.encode import Match, Var
from vswitchctl.pipeline.registers import ZONE
from vswitchctl.pipeline.tables import Table

IPV4: Match = {f.ETH_TYPE: f.ETH_TYPE_IPV4}
PORT_FIELDS = {
    f.PROTO_TCP: (f.TCP_SRC, f.TCP_DST),
    f.PROTO_UDP: (f.UDP_SRC, f.UDP_DST),
    f.PROTO_SCTP: (f.SCTP_SRC, f.SCTP_DST),
}


def translate(translation: Action, after: Table, *, commit: bool = True) -> list[Action]:
    """Return the actions that apply NAT to a packet and then continue in table `after`.

    The conntrack state is cleared first, because the ACL check may have left it "invalid".
    """
    return [ct_clear(), load(ZONE, Var("zone")), ct(ZONE, table=after, commit=commit, translate=translation)]
