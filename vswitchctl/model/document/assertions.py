"""The models of assertions, which state the traffic that must never pass or must always pass."""

import re
from typing import TYPE_CHECKING, Annotated, Any, Final, Literal, Self

from pydantic import BeforeValidator, StrictBool, create_model, model_validator

from vswitchctl.model.document import patterns
from vswitchctl.model.document.acl import PORT_PROTOCOLS, PROTOCOLS, Cidr, Port, Protocol, expand_peer
from vswitchctl.model.document.declaration import key
from vswitchctl.model.document.invalid_value import InvalidValue
from vswitchctl.model.document.spellings import ONE_OR_MANY
from vswitchctl.model.document.value_types import ClosedModel

AssertionKind = Literal["never", "always"]
ASSERTION_KINDS: Final[tuple[AssertionKind, ...]] = ("never", "always")

SINCE: Final = "0.9.0"


class Selector(ClosedModel):
    """The senders or the receivers of an assertion.

    Set one key. You can also write a plain subnet, 'outside', 'other_tenants' or 'any'.
    """

    cidr: Cidr | None = key(
        None,
        since=SINCE,
        schema=patterns.either(patterns.CIDR, {"type": "null"}),
        description="An IP address or subnet. It selects the packets that have such an address.",
    )
    network: str | None = key(
        None, since=SINCE, description="The name of a network. It selects all endpoints in that network."
    )
    group: str | None = key(
        None, since=SINCE, description="The name of a group. It selects the group's members and addresses."
    )
    interface: str | None = key(
        None,
        since=SINCE,
        description="An interface as 'node:interface', or NETWORK/DOMAIN for a VM that joins a network.",
    )
    portgroup: str | None = key(
        None, since=SINCE, description="A port group as NETWORK/NAME. It selects every VM that could join it."
    )
    tenant: str | None = key(
        None, since=SINCE, description="The name of a tenant. It selects all networks of that tenant."
    )
    outside: StrictBool = key(
        False,
        since=SINCE,
        description="If true, the systems that the topology does not declare are selected. Default: false.",
    )
    other_tenants: StrictBool = key(
        False,
        since="0.15.0",
        description="If true, `to` of `never` selects every tenant but the sender's. Default: false.",
    )

    @model_validator(mode="after")
    def _require_single_key(self) -> Self:
        key_count = len(self.named) + int(self.outside) + int(self.other_tenants)
        if key_count > 1:
            raise ValueError(
                f"write only one of the keys {', '.join(type(self).model_fields)}, and add a separate "
                "assertion for each other one"
            )
        return self

    @property
    def named(self) -> dict[str, str]:
        """Return the key that has a name or a subnet, such as {'network': 'web'}."""
        return {name: value for name, value in self if isinstance(value, str)}

    @property
    def text(self) -> str:
        """Return words such as 'network web', 'outside' or '10.1.0.0/24'."""
        if self.cidr:
            return self.cidr
        for kind, name in self.named.items():  # A selector has at most one key.
            return f"{kind} {name}"
        if self.other_tenants:
            return "other tenants"
        return "outside" if self.outside else "any"


def _expand_selector(value: Any) -> Any:
    if isinstance(value, list | tuple):
        raise InvalidValue(
            "an assertion cannot have a list here",
            "write a separate assertion for each item, or put the items into a group and write {group: NAME}",
        )
    if not isinstance(value, str):
        return expand_peer(value)
    word = value.strip().lower()
    if word in ("outside", "other_tenants"):
        return {word: True}
    if word != "any" and re.fullmatch("[a-z][a-z0-9_.-]*", word):
        raise InvalidValue(
            "a plain value must be 'outside', 'other_tenants', 'any' or a subnet",
            "to select an object by its name, write "
            f"{{network: {value}}}, {{group: {value}}} or {{tenant: {value}}}",
        )
    return expand_peer(value)


class Service(ClosedModel):
    """A protocol, and optionally some of its ports."""

    protocol: Protocol = key(
        "any",
        since=SINCE,
        schema=patterns.either(patterns.any_case(*PROTOCOLS), patterns.integer(0, 255)),
        examples=["tcp", 47],
        description="The protocol, written as in an ACL rule. Default: any.",
    )
    ports: Annotated[tuple[Port, ...], ONE_OR_MANY] = key(
        (),
        since=SINCE,
        schema=patterns.PORT,
        examples=[[80, 443, "8000-8100"]],
        description="The ports of the receiver. The protocol must be tcp, udp or sctp. Default: all ports.",
    )

    @model_validator(mode="after")
    def _check_ports_have_protocol(self) -> Self:
        if self.ports and self.protocol not in PORT_PROTOCOLS:
            raise InvalidValue(
                "'ports' needs a protocol that uses ports", "set 'protocol' to tcp, udp or sctp"
            )
        return self

    @property
    def service_text(self) -> str:
        """Return words such as 'tcp 80,443'."""
        name = f"protocol {self.protocol}" if isinstance(self.protocol, int) else self.protocol
        return f"{name} {','.join(map(str, self.ports))}".rstrip()


class AssertionBase(Service):
    """An assertion about the traffic from some senders to some receivers.

    vswitchctl refuses every change that would break it.
    """

    description: str = key(
        "", since=SINCE, description="A free-text comment, which does not affect the network."
    )
    except_public: StrictBool = key(
        False,
        since="0.15.0",
        description="If true, `to: other_tenants` leaves out traffic to public addresses. Default: false.",
    )

    @property
    def senders(self) -> Selector:
        selector: Selector = getattr(self, "from")
        return selector

    @property
    def receivers(self) -> Selector:
        selector: Selector = self.__dict__["to"]
        return selector

    @property
    def exceptions(self) -> tuple[Service, ...]:
        services: tuple[Service, ...] = getattr(self, "except")
        return services

    @property
    def ends_text(self) -> str:
        return f"from {self.senders.text} to {self.receivers.text}"

    @property
    def text(self) -> str:
        """Return words such as 'from outside to network db, except tcp 22'."""
        services = [] if self.protocol == "any" else [self.service_text]
        exceptions = [f"except {service.service_text}" for service in self.exceptions]
        if self.except_public:
            exceptions.append("except through public addresses")
        return ", ".join((self.ends_text, *services, *exceptions))


def _selector_key(role: str) -> tuple[Any, Any]:
    words = patterns.any_case("any", "outside", "other_tenants")
    schema = {
        "anyOf": [words, patterns.CIDR, {"$ref": "#/$defs/Selector"}],
        "examples": ["outside", "10.1.0.0/24", {"network": "web"}, {"tenant": "red"}],
    }
    description = f"The {role}: a peer as in an ACL rule, {{tenant: NAME}} or 'outside'."
    field = key(since=SINCE, schema=schema, placeholder="{network: web}", description=description)
    return Annotated[Selector, BeforeValidator(_expand_selector)], field


if TYPE_CHECKING:
    Assertion = AssertionBase
else:
    # The model is created dynamically, because 'from' and 'except' are Python keywords.
    Assertion = create_model(
        "Assertion",
        __base__=AssertionBase,
        __doc__=AssertionBase.__doc__,
        **{
            "from": _selector_key("senders"),
            "to": _selector_key("receivers"),
            "except": (
                Annotated[tuple[Service, ...], ONE_OR_MANY],
                key(
                    (),
                    since=SINCE,
                    examples=[[{"protocol": "tcp", "ports": 22}]],
                    description="The protocols and ports that the assertion leaves out. Default: none.",
                ),
            ),
        },
    )
