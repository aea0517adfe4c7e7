"""Define the frozen pydantic models that report the status of a lab."""

from typing import Literal

from pydantic import BaseModel, ConfigDict, Field

FaultKind = Literal["link", "mgmt", "uplink", "host", "daemon", "ovs", "db", "libvirt"]


class LabFault(BaseModel):
    """A fault in a lab.

    `hosts` names the affected host, or two hosts if the traffic between them is blocked.
    """

    model_config = ConfigDict(frozen=True)

    kind: FaultKind
    hosts: tuple[str, ...]


class LabHostView(BaseModel):
    """The status of one lab host.

    Process IDs belong to the real host's PID namespace, and are None for programs that are not running.
    """

    model_config = ConfigDict(frozen=True)

    name: str
    address: str = Field("", description="The address at which the tunnels from other hosts reach this host.")
    management: str = Field(description="The address of the host in the management network of the lab.")
    pid: int | None = Field(None, description="The process ID of the init process of the lab host.")
    daemon: int | None = None
    ovs: int | None = None
    db: int | None = Field(
        None, description="The process ID of the database server that stores the topologies."
    )
    libvirt: int | None = None


class LabView(BaseModel):
    """The status of a lab. If the status cannot be determined, `unknown` holds the reason."""

    model_config = ConfigDict(frozen=True)

    name: str
    file: str = ""
    unknown: str = ""
    hosts: tuple[LabHostView, ...] = ()
    faults: tuple[LabFault, ...] = ()
