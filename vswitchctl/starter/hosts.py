"""Choose the hosts of a new topology, and their tunnel addresses."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Interface, IPv4Network, ip_interface
from typing import Final

from vswitchctl.errors import UserError
from vswitchctl.model.state.host_network import HostNetwork
from vswitchctl.starter.addresses import example_subnet
from vswitchctl.starter.request import Request, Template, is_name

EXAMPLE_HOSTS: Final = ("example-1", "example-2", "example-3")


@dataclass(frozen=True, slots=True)
class SiteHosts:
    """The hosts that `init` writes into a new topology file.

    `addresses` maps host names to tunnel IP addresses. Without tunnels, each address is an empty string. If
    `init` guessed any values, the message in `check` asks the user to review them.
    """

    addresses: Mapping[str, str]
    check: str = ""


def choose_hosts(
    request: Request,
    host: HostNetwork,
    own_name: str,
    cluster: Mapping[str, str],
    taken: Sequence[IPv4Network],
) -> SiteHosts:
    """Choose the hosts for a new topology file.

    The hosts come from the option --hosts, or else from the cluster. Without a cluster, the file lists this
    host and two example hosts.

    If a host's tunnel address is unknown, the host gets an example address outside the subnets in `taken`.
    Raise UserError if there are not enough example addresses.
    """
    names, checks = _choose_names(request, own_name, cluster)
    if request.template is not Template.OVERLAY:
        return SiteHosts(dict.fromkeys(names, ""), " ".join(checks))
    detected_addresses = {own_name: _own_address(request, host)}
    detected_addresses.update((name, ip) for name, ip in cluster.items() if ip)
    addresses = {name: request.hosts.get(name) or detected_addresses.get(name, "") for name in names}
    proposed = [name for name in names if addresses[name] and not request.hosts.get(name)]
    if proposed:
        checks.append(
            f"Check that the proposed tunnel address is correct for these hosts: {', '.join(proposed)}."
        )
    unknown = [name for name in names if not addresses[name]]
    if unknown:
        subnet = example_subnet(host, taken)
        if len(unknown) > subnet.num_addresses - 2:
            raise UserError(
                (
                    "--hosts: the example subnet is too small for all the hosts that you listed without an "
                    "address"
                ),
                "write each host as NAME=ADDRESS",
            )
        addresses.update({name: f"{ip}/24" for name, ip in zip(unknown, subnet.hosts(), strict=False)})
        checks.append(f"Replace the example tunnel address of these hosts: {', '.join(unknown)}.")
    with_prefixes = {name: _with_prefix(address, host) for name, address in addresses.items()}
    return SiteHosts(with_prefixes, " ".join(checks))


def _choose_names(request: Request, own_name: str, cluster: Mapping[str, str]) -> tuple[list[str], list[str]]:
    """Return the host names, and the notes that ask the user to check them."""
    if request.hosts:
        return list(request.hosts), []
    members = [name for name in cluster if is_name(name)]
    if len(members) >= 2:
        return members, []
    real_names = members or list(filter(is_name, [own_name]))
    unused_examples = [name for name in EXAMPLE_HOSTS if name not in real_names]
    missing_count = len(EXAMPLE_HOSTS) - len(real_names)
    # Take the last names, so that this host stands in for example-1.
    examples = unused_examples[-missing_count:]
    check = (
        f"No cluster was found, so these host names are only examples: {', '.join(examples)}. Form "
        "the cluster first. Then replace the examples with the host names from 'vswitchctl show "
        "hosts'."
    )
    return [*real_names, *examples], [check]


def _own_address(request: Request, host: HostNetwork) -> str:
    """Return this host's IP address on the device that will carry the tunnels.

    The option --underlay names that device. Without the option, the device of the default route is used.
    """
    devices = [request.underlay] if request.underlay else [route.device for route in host.default_routes]
    for device in devices:
        interface = host.interface(device)
        if interface is not None and interface.addresses:
            return str(interface.addresses[0])
    return ""


def _with_prefix(address: str, host: HostNetwork) -> str:
    """Add a missing prefix length to an IP address, such as 10.0.0.5 -> 10.0.0.5/24.

    The address stays unchanged unless it is in one of this host's subnets.
    """
    if "/" in address:
        return address
    ip = ip_interface(address).ip
    subnet = next(
        (host_address.network for host_address in host.addresses if ip in host_address.network), None
    )
    return address if subnet is None else str(IPv4Interface((str(ip), subnet.prefixlen)))
