"""The data type for IP addresses that wait for the return of a NIC."""

from typing import NamedTuple


class Reservation(NamedTuple):
    """The addresses that a NIC has lost, and that it gets back if it can use them again.

    - `addresses` have a prefix length, which identifies their subnet.
    - `tenant` is the owner of the network at that time. It is empty in the records of release 0.9.0.
    - `generation` is the version of the topology that took the addresses away, or 0 if no change did.
    - `report` is the UUID of the NIC's row, if that row belongs to a removed host and still exists.
    """

    network: str
    mac: str
    addresses: tuple[str, ...]
    tenant: str = ""
    generation: int = 0
    report: str = ""
