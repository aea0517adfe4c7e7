"""The data from which a bridge's flows for mirrors are generated."""

from typing import NamedTuple

from vswitchctl.model.state.owner import Owner


class MirrorTarget(NamedTuple):
    """The network that carries copies to a sensor, and the port through which the copies leave the bridge."""

    owner: Owner
    tag: int
    ofport: int

    @property
    def pseudo_port(self) -> int:
        """Return a value of the register `out_port` that stands for the sensor. Real ports have 16 bits."""
        return (1 << 16) | self.tag


class MirroredPort(NamedTuple):
    """The port of a mirrored interface.

    `destination` is the (value, mask) of the destination MAC addresses of the inbound frames to copy.
    """

    ofport: int
    inbound: bool
    outbound: bool
    destination: tuple[int, int]


class MirroredSender(NamedTuple):
    """A source address whose packets in the network `tag` were already copied at their sender.

    `version` is 4 or 6 for an IP address, and 0 for a MAC address.
    """

    tag: int
    version: int
    address: int


class SharedFlood(NamedTuple):
    """A network in which a flooded frame reaches several mirrored interfaces, but must be copied once.

    `is_elected` is true on the bridge that copies these frames.
    """

    network: str
    tag: int
    is_elected: bool


class SwitchMirror(NamedTuple):
    """The work that one bridge does for one sensor.

    - `sensor_port` is the sensor's port. While the sensor migrates, two bridges have such a port.
    - `links` contains the ports to other bridges as (port, VNI). The VNI is None unless the port is a tunnel.
    """

    target: MirrorTarget
    sensor_port: int | None
    links: tuple[tuple[int, int | None], ...]
    ports: tuple[MirroredPort, ...]
    senders: tuple[MirroredSender, ...]
    floods: tuple[SharedFlood, ...]
