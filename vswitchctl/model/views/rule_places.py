"""API views that list the users of the ACLs, and say where a new rule belongs."""

from typing import Literal

from pydantic import Field

from vswitchctl.model.views.common import View


class AclUser(View):
    """A port group or a declared interface that has ACLs."""

    kind: Literal["portgroup", "interface"]
    name: str = Field(description="The interface, or the port group as NETWORK/NAME.")
    acls: tuple[str, ...] = Field(description="The ACLs, in the order in which they are checked.")


class RulePlace(View):
    """A place in an ACL."""

    acl: str
    index: int = Field(description="The position in the list of rules, which counts from 0.")


class ForwardRule(RulePlace):
    """A rule that admits the outside clients of a port forward."""

    ports: str = Field(description="The ports after the translation.")
    overrides: bool = Field(
        False, description="True if the ACLs close this very port, or open it only to some addresses."
    )


class ForwardRules(View):
    """How the ACLs of its targets treat a port forward or a floating IP."""

    missing: tuple[ForwardRule, ...] = Field(description="The rules that the forward needs.")
    own: tuple[ForwardRule, ...] = Field(
        description="The existing rules that allow exactly this forward, and that no other forward needs."
    )
    unguarded: tuple[str, ...] = Field(description="The targets whose ACLs let all inbound traffic pass.")
