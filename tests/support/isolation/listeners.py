"""Listens at every station, in every DHCP service, in the underlay and in the IP stack of every host."""

import selectors
import socket
import struct
from collections import defaultdict
from collections.abc import Callable, Sequence
from functools import partial

from tests.support.isolation.model import (
    CHECKED_PORT,
    CONTROL_PORT,
    PROBE_PORTS,
    SFLOW_COLLECTOR,
    Example,
    Network,
    Station,
)
from tests.support.isolation.oracle import Arrival, Place
from tests.support.isolation.packets import Packet, advertised_prefix, link_local, parse, read_mark
from tests.support.isolation.world import MANAGEMENT_DEVICE, Host, Namespace, Service, World
from tests.support.traffic.frames import ETH_P_ALL

# These constants come from linux/socket.h, asm-generic/socket.h and linux/if_packet.h.
_SOL_PACKET, _SO_RCVBUFFORCE, _PACKET_AUXDATA, _TP_STATUS_VLAN_VALID = 263, 33, 8, 0x10
_AUXDATA = struct.Struct("IIIHHHH")

_ADDRESS_REPLIES = {"arp reply", "neighbour advertisement"}


class Listeners:
    """Collects the marked packets that arrive. Each station also sends through its listening socket."""

    def __init__(self) -> None:
        self.arrivals: list[Arrival] = []
        self.places_reached: dict[int, set[Place]] = defaultdict(set)
        """The key is the number in the mark of a packet."""
        self.address_replies: dict[Station, set[Packet]] = defaultdict(set)
        """These are the ARP replies and the neighbour advertisements that each station has received."""
        self.unmarked_tcp: dict[Place, set[Packet]] = defaultdict(set)
        """These segments include the health checks and their replies."""
        self.sampling_hosts: set[str] = set()
        """These hosts have sent an sFlow sample of a marked packet."""
        self.sockets: dict[Station, socket.socket] = {}
        self._selector = selectors.DefaultSelector()

    def close(self) -> None:
        for key in self._selector.get_map().values():
            key.fileobj.close()
        self._selector.close()

    def listen_everywhere(self, world: World, example: Example, services: Sequence[Service]) -> None:
        for station in (*example.stations, *world.management_stations.values()):
            if station not in self.sockets:
                stations = example.sharing_device(station) or [station]
                find_place = partial(_find_station, stations)
                sock = self._listen_for_frames(world.namespace_of(station), station.device, find_place)
                self.sockets |= dict.fromkeys(stations, sock)
        for service in services:
            place = service_place(service)
            self._listen_for_frames(service.namespace, "eth0", lambda _, place=place: place)
        if world.underlay is not None:
            self._listen_for_frames(world.underlay, None, lambda _: UNDERLAY)
        for host in world.hosts.values():
            self._listen_on_host(host, host_places(world, example, host))
            if "sflow" in example.document:
                self._listen_for_samples(host)
        for name, namespace in world.health_check_namespaces().items():
            self._listen_for_frames(namespace, "eth0", lambda _, name=name: health_check_place(name))

    def health_checks(self) -> list[tuple[Place, Packet]]:
        """Return the packets of health checks that have arrived, with their places."""
        segments = self.unmarked_tcp.items()
        return [
            (place, packet)
            for place, packets in segments
            for packet in packets
            if packet.port == CHECKED_PORT
        ]

    def record_frame(self, frame: bytes, headers: Sequence[Packet], place: Place) -> None:
        protocol = headers[0].protocol
        if protocol in _ADDRESS_REPLIES:
            self.address_replies[place.station].add(headers[0])
        # ICMP errors and echo replies quote the mark, but their sender is a well-behaved receiver.
        # A mirror can carry such a reply through a tunnel, so the innermost header decides.
        elif headers[-1].protocol != "other" and (number := read_mark(frame)) is not None:
            self._record(Arrival(number, place, tuple(headers)))
        elif protocol == "tcp" and not (place.is_capture or place.is_underlay):
            self.unmarked_tcp[place].add(headers[0])

    def receive(self, timeout: float) -> None:
        """Wait at most `timeout` seconds for a packet, and then read all packets that are queued."""
        for key, _ in self._selector.select(timeout):
            try:
                while True:
                    key.data(*key.fileobj.recvmsg(2048, 256, socket.MSG_DONTWAIT))
            except BlockingIOError:
                continue

    def _register(self, sock: socket.socket, handler: Callable[..., None]) -> None:
        self._selector.register(sock, selectors.EVENT_READ, handler)
        sock.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, 1 << 24)

    def _record(self, arrival: Arrival) -> None:
        self.arrivals.append(arrival)
        self.places_reached[arrival.number].add(arrival.place)

    def _listen_for_frames(
        self, namespace: Namespace, device: str | None, find_place: Callable[[Packet], Place]
    ) -> socket.socket:
        """Open a packet socket on the device, or on all devices of the namespace if `device` is None."""

        def handle(frame: bytes, ancillary: list, _flags: int, address: tuple) -> None:
            if address[2] == socket.PACKET_OUTGOING:
                return
            status, *_, vlan, ethertype = _AUXDATA.unpack(ancillary[0][2])
            headers = parse(frame, [(ethertype, vlan & 0xFFF)] if status & _TP_STATUS_VLAN_VALID else [])
            self.record_frame(frame, headers, find_place(headers[0]))

        protocol = 0 if device else socket.htons(ETH_P_ALL)
        sock = namespace.call(lambda: socket.socket(socket.AF_PACKET, socket.SOCK_RAW, protocol))
        self._register(sock, handle)
        sock.setsockopt(_SOL_PACKET, _PACKET_AUXDATA, 1)
        if device:
            sock.bind((device, ETH_P_ALL))
        return sock

    def _listen_for_samples(self, host: Host) -> None:
        """Act as the host's collector. A sample contains a mark, so other listeners would report it too."""

        def handle(data: bytes, *_: object) -> None:
            if read_mark(data) is not None:
                self.sampling_hosts.add(host.name)

        sock = host.namespace.call(lambda: socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
        self._register(sock, handle)
        sock.bind(SFLOW_COLLECTOR)

    def _listen_on_host(self, host: Host, places: dict[int, Place]) -> None:
        """Open UDP sockets for both IP versions.

        A packet socket cannot show what reaches the IP stack, because it receives a frame before a tc
        ingress filter drops the frame.
        """

        def handle(data: bytes, ancillary: list, _flags: int, _address: tuple) -> None:
            _, device_index = struct.unpack("16sI", ancillary[0][2])  # This is struct in6_pktinfo.
            if (number := read_mark(data)) is not None:
                self._record(Arrival(number, places[device_index]))

        for port in (*PROBE_PORTS, CONTROL_PORT):
            sock = host.namespace.call(lambda: socket.socket(socket.AF_INET6, socket.SOCK_DGRAM))
            self._register(sock, handle)
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_RECVPKTINFO, 1)
            sock.bind(("::", port))


UNDERLAY = Place("the underlay", is_underlay=True)
CAPTURE = Place("the capture", is_capture=True)


def health_check_place(name: str) -> Place:
    return Place(f"the health check namespace {name}")


def station_place(station: Station) -> Place:
    return Place(str(station), station.network, station)


def service_place(service: Service) -> Place:
    return Place(f"the DHCP service {service.name} of {service.network.name}", service.network)


def host_place(host: str, device: str, device_kind: str, network: Network | None) -> Place:
    return Place(f"the IP stack of {host}, through the {device_kind} device {device}", network, is_host=True)


def host_places(world: World, example: Example, host: Host) -> dict[int, Place]:
    """Return a place for each device through which a packet can enter the host, by the device's index."""
    networks = {MANAGEMENT_DEVICE: world.management_stations[host.name].network}
    if (membership := example.host_membership) and membership.host == host.name:
        networks[membership.device] = membership.network
    places = {}
    for device in host.namespace.devices():
        name, kind = device["ifname"], device.get("linkinfo", {}).get("info_kind")
        places[device["ifindex"]] = host_place(host.name, name, kind, networks.get(name))
    return places


def _find_station(stations: Sequence[Station], packet: Packet) -> Place:
    """Return the place at which a frame has arrived. On a trunk, the outermost tag selects the station."""
    vlan = packet.tags[0][1] if packet.tags else None
    for station in stations:
        if station.vlan in {None, vlan}:
            return station_place(station)
    return Place(f"{stations[0].namespace}, outside the VLANs of its trunk")


def traces_on_host(host: Host, mac: str) -> list[str]:
    """Return the neighbour entries, routes and addresses that the host has learned from a MAC address."""
    signs = (mac, f"via {link_local(mac)} ", str(advertised_prefix(mac)).rstrip(":"))
    commands = (("neighbour",), ("-6", "route"), ("-oneline", "-6", "address"))
    lines = [line for command in commands for line in host.namespace.run("ip", *command).splitlines()]
    return [line for line in lines if any(sign in line for sign in signs)]
