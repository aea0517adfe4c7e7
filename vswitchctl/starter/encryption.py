"""Decide whether the tunnels of a new topology are encrypted."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from vswitchctl.starter.request import Request


@dataclass(frozen=True, slots=True)
class EncryptionSupport:
    """Whether each host that has replied can encrypt tunnels, and whether this machine's kernel could."""

    hosts: Mapping[str, bool] = field(default_factory=dict)
    here: bool = False


class EncryptionChoice(NamedTuple):
    """`check` asks the user to review the choice, unless all hosts are known to support encryption."""

    is_encrypted: bool = False
    check: str = ""


def choose_encryption(
    request: Request, hosts: Collection[str], support: EncryptionSupport
) -> EncryptionChoice:
    """Encrypt unless a host cannot. A host that has not replied is assumed to be like this machine."""
    unable = [name for name in hosts if support.hosts.get(name) is False]
    unknown = [name for name in hosts if name not in support.hosts]
    needs = "the kernel modules openvswitch and wireguard"
    if unable:
        return _plain(f"these hosts lack one of {needs}: {', '.join(unable)}")
    if not unknown:
        return EncryptionChoice(is_encrypted=True)
    if not support.here:
        return _plain(f"this host lacks one of {needs}")
    if request.underlay and not support.hosts:
        return _plain("--underlay suggests that the hosts lack the kernel module openvswitch")
    return EncryptionChoice(True, f"Check that these hosts have {needs}: {', '.join(unknown)}.")


def _plain(reason: str) -> EncryptionChoice:
    check = (
        f"The tunnels are neither encrypted nor authenticated, because {reason}. If all hosts have both "
        "modules, change the overlay's 'encryption' to 'wireguard'."
    )
    return EncryptionChoice(check=check)
