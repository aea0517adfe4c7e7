"""The probe of a TCP port, and the ports that a migration needs."""

import select
import socket
from pathlib import Path

import pytest

from vswitchctl.drivers.libvirt import migration_ports
from vswitchctl.drivers.port_probe import Socket, probe_port
from vswitchctl.errors import UserError


def test_a_server_never_sees_the_probe() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        address = server.getsockname()
        assert probe_port(address, 30) is None
        assert select.select([server], [], [], 0.5)[0] == []
    assert isinstance(probe_port(address, 30), ConnectionRefusedError)


@pytest.mark.parametrize(
    ("uri", "address"),
    [
        ("qemu+tls://192.0.2.2/system", ("192.0.2.2", 16514)),
        ("qemu://hv2/system", ("hv2", 16514)),
        ("qemu+tcp://[2001:db8::2]/system", ("2001:db8::2", 16509)),
        ("qemu+tls://root@hv2:17000/system?no_verify=1", ("hv2", 17000)),
        ("qemu+ssh://alias:22/system", None),
        ("qemu+unix:///system?socket=/run/forwarded", None),
        ("test:///default", None),
    ],
)
def test_only_a_direct_connection_to_libvirt_is_probed(uri: str, address: Socket | None) -> None:
    assert migration_ports.libvirt_socket(uri) == address


@pytest.mark.parametrize(
    ("transfer", "configuration", "ports"),
    [
        ("tcp://hv2", "#migration_port_min = 1\n", [49215, 49152]),
        ("tcp://hv2", "migration_port_min = 50000\n migration_port_max=50009 # ten\n", [50009, 50000]),
        ("tcp://hv2:7000", "", [7000]),
        ("tcp:hv2:7000", "", [7000]),
    ],
)
def test_blocked_memory_ports_are_named(
    transfer: str, configuration: str, ports: list[int], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    probed: list[Socket] = []

    def drop(address: Socket, _: float) -> OSError:
        probed.append(address)
        return TimeoutError("timed out")

    (tmp_path / "qemu.conf").write_text(configuration)
    monkeypatch.setattr(migration_ports, "QEMU_CONF", tmp_path / "qemu.conf")
    monkeypatch.setattr(migration_ports, "probe_port", drop)
    with pytest.raises(UserError, match=f"cannot reach port {ports[-1]} of hv2"):
        migration_ports.check_memory_ports(transfer)
    assert probed == [("hv2", port) for port in ports]


@pytest.mark.parametrize("transfer", [None, "unix:///run/memory", "rdma://hv2"])
def test_other_transfers_are_not_probed(transfer: str | None, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(migration_ports, "probe_port")
    assert migration_ports.check_memory_ports(transfer) == ""


def test_an_invalid_uri_is_refused() -> None:
    with pytest.raises(UserError, match="not a valid URI"):
        migration_ports.check_memory_ports("tcp://hv2:99999")
