"""API views of a plan in the terms of the topology file: what changes, and what that means for traffic."""

from __future__ import annotations

from typing import Literal

from pydantic import Field

from vswitchctl.model.view import View


class FieldChange(View):
    """One key of a declared object, with its values as a topology file writes them."""

    key: str = Field(description="e.g. 'acls', or 'dhcp.domain' for a nested key")
    old: str | None = Field(None, description="null if the key had no value, or if the object is added")
    new: str | None = Field(
        None, description="null if the key will have no value, or if the object is removed"
    )


class DeclaredChange(View):
    """An object of the topology file that is added, changed or removed."""

    action: Literal["add", "change", "remove"]
    kind: str = Field(description="e.g. 'network', 'namespace', 'interface', 'ACL rule', 'floating IP'")
    name: str = Field(description="e.g. 'db1:eth0', or 'postgres #2' for the second rule of an ACL")
    entity: str = Field(description="the entity that the object is or belongs to, e.g. 'acls/postgres'")
    source: str | None = Field(None, description="'file:line'; for a removed object, in the former file")
    fields: tuple[FieldChange, ...] = Field(
        (), description="the keys that change; for an added or removed object, those without default value"
    )
    context: str = Field("", description="the unchanged keys of a changed ACL rule")
    cosmetic: bool = Field(
        False, description="true if the network is not affected, for example if only a description changes"
    )


class AddressChange(View):
    """An existing interface that gets other IP addresses."""

    name: str = Field(description="the interface, or the VM if it has only one interface")
    interface: str = Field(description="'node:interface'")
    old: tuple[str, ...]
    new: tuple[str, ...]
    consequence: str = Field(description="a sentence that says what the change means for the endpoint")


class TrafficChange(View):
    """Traffic that is gained or lost by some pairs of endpoints. `source` and `to` are the first pair."""

    gained: bool
    traffic: str = Field(description="protocols and ports, e.g. 'tcp 80,443' or 'all traffic except udp 53'")
    source: str = Field(description="an endpoint, or 'outside'")
    to: str = Field(description="an endpoint, or 'outside'")
    pairs: int
    networks: tuple[str, str] = Field(description="the networks of all these sources and destinations")
    nat_address: str = Field("", description="the endpoint's outside address, if the traffic is translated")


class NameUse(View):
    """A place where a topology uses the name of a VM."""

    entity: str = Field(description="e.g. 'groups/clients', or 'routers/edge/floating/1' for a floating IP")
    source: str | None = Field(None, description="'file:line', if it is known")


class UnmatchedName(View):
    """A name of the form `NETWORK/DOMAIN` that matches no VM yet. It takes effect when such a VM joins."""

    name: str = Field(description="e.g. 'web/web1'")
    used_by: tuple[NameUse, ...]
    suggestion: str | None = Field(None, description="the name of an existing VM that may be meant instead")


class DeclaredPlan(View):
    """The difference between the stored topology and the new one, and its consequences."""

    changes: tuple[DeclaredChange, ...] = ()
    addresses: tuple[AddressChange, ...] = Field((), description="includes VMs that joined a network by name")
    traffic: tuple[TrafficChange, ...] | None = Field(
        (), description="null if the topology is too large to compute this without `impact=true`"
    )
    unmatched_vms: tuple[UnmatchedName, ...] = Field(
        (), description="the names that match no VM yet; they are listed even if nothing changes"
    )
