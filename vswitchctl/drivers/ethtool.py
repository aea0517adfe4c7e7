"""Read and set the checksum offload of a device. The functions raise OSError."""

import ctypes
import fcntl
import struct

# These numbers are defined in linux/sockios.h and linux/ethtool.h.
SIOCETHTOOL = 0x8946
ETHTOOL_GTXCSUM = 0x16
ETHTOOL_STXCSUM = 0x17


def _ethtool(descriptor: int, device: str, command: int, data: int) -> int:
    """Run an ethtool command with a `struct ethtool_value`, and return the data of the reply."""
    value = (ctypes.c_uint32 * 2)(command, data)
    fcntl.ioctl(descriptor, SIOCETHTOOL, struct.pack("16sP", device.encode(), ctypes.addressof(value)))
    reply_data = value[1]  # The kernel has written its reply into the structure.
    return int(reply_data)


def tx_checksum(descriptor: int, device: str) -> bool:
    """Return whether a device has transmit checksum offload enabled.

    `descriptor` must be a socket in the device's network namespace.
    """
    return bool(_ethtool(descriptor, device, ETHTOOL_GTXCSUM, 0))


def set_tx_checksum(descriptor: int, device: str, on: bool) -> None:
    """Turn transmit checksum offload on or off."""
    _ethtool(descriptor, device, ETHTOOL_STXCSUM, int(on))
