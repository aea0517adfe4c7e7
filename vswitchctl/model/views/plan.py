"""API views of a plan in the terms of the topology file: what changes, and what that means for traffic."""

from __future__ import annotations

from typing import Literal

from pydantic import Field

from vswitchctl.model.views.base import View


class FieldChange(View):
    """A changed key of an object, with the old and the new value in the syntax of a topology file."""

    key: str = Field(description="The name of the key, such as 'acls', or 'dhcp.domain' for a nested key.")
    old: str | None = Field(
        None,
        description="The value before the change. Null if the key had no value, or if the object is added.",
    )
    new: str | None = Field(
        None,
        description=(
            "The value after the change. Null if the key will have no value, or if the object is removed."
        ),
    )


class DeclaredChange(View):
    """An object of the topology file that is added, changed or removed."""

    action: Literal["add", "change", "remove"]
    kind: str = Field(
        description=(
            "The kind of the object, such as 'network', 'namespace', 'interface', 'ACL rule' or 'floating "
            "IP'."
        )
    )
    name: str = Field(
        description=(
            "The name of the object, such as 'db1:eth0'. An ACL rule is named by its ACL and its rule "
            "number, such as 'postgres #2'."
        )
    )
    entity: str = Field(
        description=("The topology object that the change belongs to, such as 'acls/postgres'.")
    )
    source: str | None = Field(
        None,
        description=(
            "The 'file:line' that declares the object. For a removed object, the line is in the previous "
            "version of the file."
        ),
    )
    fields: tuple[FieldChange, ...] = Field(
        (),
        description=(
            "The settings of the object that the plan changes. For an added or removed object, the "
            "list contains every setting that differs from its default value."
        ),
    )
    context: str = Field(
        "",
        description=(
            "The unchanged settings of an ACL rule. This field is used when the plan modifies other "
            "settings of the rule."
        ),
    )
    cosmetic: bool = Field(
        False,
        description=(
            "True if the change does not affect the network, for example if only a description changes."
        ),
    )


class AddressChange(View):
    """An existing interface whose IP addresses change."""

    name: str = Field(
        description="The name of the interface, or the name of the VM if the VM has only one interface."
    )
    interface: str = Field(description="The name of the interface, as 'node:interface'.")
    old: tuple[str, ...]
    new: tuple[str, ...]
    consequence: str = Field(description="A sentence that explains what the change means for the endpoint.")


class TrafficChange(View):
    """Traffic that the change allows or blocks between some pairs of endpoints.

    `source` and `to` show the first pair.
    """

    gained: bool
    traffic: str = Field(
        description=(
            "The protocols and ports of the traffic, such as 'tcp 80,443' or 'all traffic except udp 53'."
        )
    )
    source: str = Field(
        description="The name of an endpoint. The value 'outside' stands for the outside network of a router."
    )
    to: str = Field(
        description="The name of an endpoint. The value 'outside' stands for the outside network of a router."
    )
    pairs: int
    networks: tuple[str, str] = Field(
        description=(
            "Two network names: the network of the source endpoints, and the network of the destination "
            "endpoints."
        )
    )
    nat_address: str = Field(
        "", description="The outside address of the endpoint, if NAT translates the traffic."
    )


class NameUse(View):
    """A place where a topology uses the name of a VM."""

    entity: str = Field(
        description=(
            "The topology object that refers to the VM, such as 'groups/clients', or "
            "'routers/edge/floating/1' for a floating IP."
        )
    )
    source: str | None = Field(None, description="The 'file:line' that refers to the VM, if known.")


class UnmatchedName(View):
    """A name of the form `NETWORK/DOMAIN` that matches no VM yet. It takes effect when such a VM joins."""

    name: str = Field(description="The VM reference that does not match any existing VM, such as 'web/web1'.")
    used_by: tuple[NameUse, ...]
    suggestion: str | None = Field(
        None, description="A suggested correction: the name of an existing VM with a similar spelling."
    )


class DeclaredPlan(View):
    """The difference between the stored topology and the new one, and its consequences."""

    changes: tuple[DeclaredChange, ...] = ()
    addresses: tuple[AddressChange, ...] = Field(
        (),
        description=(
            "The interfaces whose IP addresses change. The list also covers VMs that are connected "
            "through libvirt, even if the topology file does not declare these VMs."
        ),
    )
    traffic: tuple[TrafficChange, ...] | None = Field(
        (),
        description=(
            "The traffic that the change allows or blocks. Null if the topology is large and the request "
            "did not set `impact=true`."
        ),
    )
    unmatched_vms: tuple[UnmatchedName, ...] = Field(
        (),
        description=(
            "The VM references in the topology that do not match any existing VM. These references are "
            "listed even if the plan has no changes."
        ),
    )
