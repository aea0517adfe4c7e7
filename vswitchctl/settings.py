"""Define the settings. Each setting has an environment variable, such as VSWITCHCTL_RUN_DIR."""

import os
import socket
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final, Literal, Self

from pydantic import BaseModel, ConfigDict, Field, field_validator

from vswitchctl import config_file, durable
from vswitchctl.errors import UserError
from vswitchctl.model.document.device_names import IFNAME_MAX
from vswitchctl.model.document.ovsdb_addresses import check_private_way
from vswitchctl.runtime.disk_faults import write_error
from vswitchctl.runtime.time_scale import scaled

PREFIX: Final = config_file.PREFIX

SOCKET_PATH_MAX: Final = 107
"""The path of a Unix socket has at most this many bytes before the final NUL (sun_path in unix(7))."""

EVENT_FILES: Final = ("events.previous", "events")
"""The files in the state directory that hold the saved events, oldest first."""

BACKUPS_DIRECTORY: Final = "backups"
"""The directory in the state directory that holds the daily backups."""

BACKUP_RECORD_FILE: Final = "backup.json"
"""The file in the run directory that holds the outcome of the daily backup."""

UNIX: Final = "unix:"


def answers(path: Path) -> bool:
    """Check whether a process listens on a Unix socket. A socket that denies access counts as in use."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as probe:
        probe.settimeout(scaled(1.0))
        try:
            probe.connect(str(path))
        except PermissionError, TimeoutError, BlockingIOError:
            return True
        except OSError:
            return False
    return True


HOST_NAME_FILE: Final = "intent.db.host"
"""This name starts with the name of the database file, so that a purge deletes both files."""


class SavedName(BaseModel):
    """The name under which the daemon last ran. If `is_kept` is true, it replaces the system's host name."""

    name: str
    is_kept: bool


def read_saved_name(state_dir: Path) -> SavedName | None:
    """Return the name that the daemon has saved, or None if there is none that this user can read."""
    try:
        return SavedName.model_validate_json((state_dir / HOST_NAME_FILE).read_bytes())
    except OSError, ValueError:  # The daemon reports a damaged file when it starts.
        return None


def _host(data: dict[str, Any]) -> str:
    saved = read_saved_name(Path(data["state_dir"]))
    return saved.name if saved is not None and saved.is_kept else socket.gethostname()


def _api_socket(data: dict[str, Any]) -> Path:
    return Path(data["run_dir"]) / "api.sock"


def _intent_remote(data: dict[str, Any]) -> str:
    return f"{UNIX}{data['run_dir']}/intent.sock"


def _ovs_remote(data: dict[str, Any]) -> str:
    """Return the default address of the Open vSwitch database.

    If vswitchctl runs its own Open vSwitch instance, that instance is preferred to the system service.
    Starting the system service later therefore does not change the address.
    """
    private = Path(data["run_dir"]) / "ovs" / "db.sock"
    system = Path(data["system_ovs_rundir"]) / "db.sock"
    if not answers(private) and answers(system):
        return f"{UNIX}{system}"
    return f"{UNIX}{private}"


def _ovs_rundir(data: dict[str, Any]) -> Path:
    remote = str(data["ovs_remote"])
    if remote.startswith(UNIX):
        return Path(remote.removeprefix(UNIX)).parent
    return Path(data["system_ovs_rundir"])


def _pki_dir(data: dict[str, Any]) -> Path:
    return Path(data["state_dir"]) / "pki"


def _api_cert(data: dict[str, Any]) -> Path:
    return Path(data["pki_dir"]) / "host.crt"


def _api_key(data: dict[str, Any]) -> Path:
    return Path(data["api_cert"]).with_suffix(".key")


class Settings(BaseModel):
    """The settings of the daemon and its clients. The defaults suit a host with one daemon.

    Some defaults are derived from other settings. For example, the sockets are created in `run_dir`.
    """

    model_config = ConfigDict(extra="forbid", frozen=True, validate_default=True)

    run_dir: Path = Field(
        Path("/run/vswitchctl"),
        description=(
            "Directory for sockets and PID files. The contents do not need to survive a reboot. Default: "
            "/run/vswitchctl."
        ),
    )
    state_dir: Path = Field(
        Path("/var/lib/vswitchctl"),
        description="Directory for databases and logs. Default: /var/lib/vswitchctl.",
    )
    api_socket: Path = Field(
        default_factory=_api_socket,
        description="Path of the Unix socket of the REST API. Default: api.sock in run_dir.",
    )
    api_listen: str = Field(
        "",
        description=(
            "TCP addresses on which the REST API listens, each written as ADDRESS:PORT and separated by "
            "spaces. Clients must use TLS and a token on these addresses. Default: the API does not listen "
            "on TCP."
        ),
    )
    pki_dir: Path = Field(
        default_factory=_pki_dir,
        description=(
            "Directory that contains the CA certificate (ca.crt), the certificate of this host (host.crt) "
            "and the private key of this host (host.key). Default: the directory pki in state_dir."
        ),
    )
    api_cert: Path = Field(
        default_factory=_api_cert,
        description=(
            "File with the TLS certificate, including the certificate chain, that the REST API presents on "
            "the api_listen addresses. Default: host.crt in pki_dir."
        ),
    )
    api_key: Path = Field(
        default_factory=_api_key,
        description=(
            "File with the private key of the certificate in api_cert. The file must have mode 0600. "
            "Default: the path of api_cert with the suffix .key."
        ),
    )
    api_rate: float = Field(
        50.0,
        gt=0,
        description=(
            "Maximum number of API requests per second for each token. Requests without a token are "
            "counted for each client address. Default: 50."
        ),
    )
    api_burst: int = Field(
        200,
        ge=1,
        description=(
            "Maximum size of a burst of API requests. During a burst, a client can exceed api_rate. "
            "The limit applies separately to each token. For requests without a token, the limit "
            "applies separately to each client address. Default: 200."
        ),
    )
    api_concurrent: int = Field(
        32,
        ge=1,
        description=(
            "Maximum number of API requests that each token may have in progress at the same time. "
            "Default: 32."
        ),
    )
    api_connections: int = Field(
        256,
        ge=1,
        description=(
            "Maximum number of open connections to each listening socket of the REST API. Default: 256."
        ),
    )
    api_connections_per_peer: int = Field(
        64,
        ge=1,
        description=(
            "Maximum number of open connections from one client address to each listening socket of the "
            "REST API. All IPv6 addresses in the same /64 count as one client address. Default: 64."
        ),
    )
    api_head_seconds: float = Field(
        scaled(10.0),
        gt=0,
        description=(
            "Timeout in seconds for the TLS handshake of an API client, and for receiving the headers of a "
            "request. Default: 10, multiplied by time_scale."
        ),
    )
    api_body_seconds: float = Field(
        scaled(20.0),
        gt=0,
        description=(
            "Timeout in seconds for receiving the body of an API request. Each 50 kB of the body adds one "
            "second to the timeout. Default: 20, multiplied by time_scale."
        ),
    )
    api_write_seconds: float = Field(
        scaled(30.0),
        gt=0,
        description=(
            "Time in seconds after which the daemon disconnects an API client that has stopped reading "
            "the reply. Default: 30. Only the default is multiplied by time_scale."
        ),
    )
    peer_listen: str = Field(
        "",
        description=(
            "Address on which this daemon accepts requests from the daemons of other hosts, written as "
            "ADDRESS[:PORT]. The daemons authenticate with certificates. The default port is 6644. "
            "A cluster member also listens on the next port, for joins and certificate renewals. "
            "Default: the daemon accepts no requests from other hosts."
        ),
    )
    intent_remote: str = Field(
        default_factory=_intent_remote,
        description=(
            "Address of the intent database. Write unix:PATH for a local socket, or list the cluster "
            "members as ssl:ADDRESS:PORT, separated by commas. "
            "The setting has no effect on a host that the 'cluster' commands manage. "
            "Default: the socket intent.sock in run_dir."
        ),
    )
    intent_port: int = Field(
        6641,
        ge=1,
        le=65535,
        description=(
            "TCP port on which a member of the intent database cluster accepts connections from the "
            "daemons of other hosts. Default: 6641."
        ),
    )
    election_timer: int = Field(
        0,
        ge=0,
        le=60,
        description=(
            "Time in seconds after which the members of the database cluster replace a silent leader. Give "
            "all members the same value. Default: 0, which raises the time from 1 to at most 10 seconds as "
            "the database grows."
        ),
    )
    system_ovs_rundir: Path = Field(
        Path("/var/run/openvswitch"),
        description="Run directory of the system's Open vSwitch service. Default: /var/run/openvswitch.",
    )
    ovs_remote: str = Field(
        default_factory=_ovs_remote,
        description=(
            "Address of the Open vSwitch database (OVSDB), such as unix:PATH. vswitchctl can run a "
            "private Open vSwitch instance in run_dir. Default: the database of that instance. "
            "Exception: if the system's Open vSwitch service is running and the private instance is "
            "not, vswitchctl uses the database of the system service."
        ),
    )
    ovs_rundir: Path = Field(
        default_factory=_ovs_rundir,
        description=(
            "Directory in which ovs-vswitchd creates the <bridge>.mgmt socket of each bridge. Default: the "
            "directory of the ovs_remote socket, or system_ovs_rundir if ovs_remote is not a Unix socket."
        ),
    )
    connection_limits: Literal["auto", "always", "off"] = Field(
        "auto",
        description=(
            "When the daemon limits the tracked connections of each tenant: auto, always or off. With auto, "
            "the kernel datapath has limits only while its connection table is crowded or the daemon is "
            "stopped, because they slow down new connections there. Default: auto."
        ),
    )
    ftp_helpers: Literal["auto", "on", "off"] = Field(
        "auto",
        description=(
            "Whether NAT and ACLs let the data transfers of FTP and TFTP follow their control connections: "
            "auto, on or off. With auto, the helpers are off only on the userspace datapath of an Open "
            "vSwitch without the fix for CVE-2026-34956. Default: auto."
        ),
    )
    libvirt_uris: str = Field(
        "qemu:///system",
        description=(
            "URIs of the libvirt daemons on this host, separated by spaces. Write 'none' to run without "
            "libvirt. Default: qemu:///system."
        ),
    )
    host: str = Field(
        default_factory=_host,
        min_length=1,
        description=(
            "Name of this host, as used in topology files. Default: the system's host name. A host that has "
            "a topology or belongs to a cluster keeps its name when the system's host name changes."
        ),
    )
    log_level: Literal["DEBUG", "INFO", "WARNING", "ERROR"] = Field(
        "INFO",
        description=(
            "Lowest severity that the daemon writes to the log: DEBUG, INFO, WARNING or ERROR. Default: INFO."
        ),
    )

    log_format: Literal["text", "json"] = Field(
        "text",
        description=(
            "Format of the daemon's log: 'text' for plain lines, or 'json' for one JSON object per line. "
            "Default: text."
        ),
    )

    time_scale: float = Field(
        1.0,
        gt=0,
        allow_inf_nan=False,
        description=(
            "Factor by which every timeout is multiplied. Increase the factor on a very slow host, such as "
            "an emulated host. Default: 1."
        ),
    )

    def __init__(self, **given: Any) -> None:
        """Read the settings from non-empty environment variables. Keyword arguments override them."""
        names = {f"{PREFIX}{name}".lower(): name for name in type(self).model_fields}
        variables = {
            names[key.lower()]: text for key, text in os.environ.items() if text and key.lower() in names
        }
        super().__init__(**{**variables, **given})

    @field_validator("connection_limits", "ftp_helpers", "log_format", mode="before")
    @classmethod
    def _in_lower_case(cls, choice: object) -> str:
        return str(choice).lower()

    @field_validator("log_level", mode="before")
    @classmethod
    def _in_upper_case(cls, level: object) -> str:
        return str(level).upper()

    @field_validator("intent_remote")
    @classmethod
    def _check_intent_remote(cls, remote: str) -> str:
        try:
            for address in remote.split(","):
                check_private_way(address)
        except UserError as error:
            raise ValueError(str(error)) from error
        return remote

    @property
    def has_fixed_name(self) -> bool:
        """Return whether the user has set the name of this host."""
        return "host" in self.model_fields_set

    @property
    def api_addresses(self) -> tuple[str, ...]:
        """Return the TCP addresses on which the REST API listens."""
        return tuple(self.api_listen.split())

    @property
    def libvirts(self) -> tuple[str, ...]:
        """Return the URIs of the libvirt daemons on this host."""
        return tuple(uri for uri in self.libvirt_uris.split() if uri != "none")

    @property
    def database_servers_file(self) -> Path:
        """Return the file in which the daemon of a cluster host saves the addresses of the database."""
        return self.state_dir / "intent.servers"

    @property
    def has_joined_cluster(self) -> bool:
        """Return whether the `cluster` commands manage this host's database addresses and certificates."""
        return self.database_servers_file.exists()

    def database_remote(self) -> str:
        """Return the current address of the intent database.

        The members of a cluster change automatically, so their saved addresses override `intent_remote`.
        """
        try:
            return self.database_servers_file.read_text(encoding="utf-8").strip()
        except FileNotFoundError, NotADirectoryError, PermissionError:  # Only root can use the database.
            return self.intent_remote

    @property
    def private_intent_remote(self) -> str:
        """Return the address of the local topology database that `vswitchctl up` starts by default."""
        return f"{UNIX}{self.run_dir / 'intent.sock'}"

    @property
    def private_ovs_rundir(self) -> Path:
        """Return the run directory of vswitchctl's own Open vSwitch instance.

        `vswitchctl up` starts this instance if the system's Open vSwitch service is not running.
        """
        return self.run_dir / "ovs"

    @property
    def private_ovs_remote(self) -> str:
        return f"{UNIX}{self.private_ovs_rundir / 'db.sock'}"

    def environment(self) -> dict[str, str]:
        """Return the environment variables that pass these settings to a child process.

        The host's name is passed only if the user has set it, because the daemon may choose another default.
        """
        names = (name for name in type(self).model_fields if name != "host" or self.has_fixed_name)
        return {f"{PREFIX}{name.upper()}": str(getattr(self, name)) for name in names}

    def renewed(self) -> Self:
        """Return a copy that keeps the explicitly set values and recomputes all defaults."""
        return type(self)(**{name: getattr(self, name) for name in self.model_fields_set})

    def completed(self, environment: Mapping[str, str]) -> Self:
        """Return a copy of the settings, with unset values taken from another process's environment.

        Values that equal the default are not copied, so that they can still be derived from other settings.
        For example, the default socket path must follow `run_dir`.
        """
        names = {f"{PREFIX}{name.upper()}": name for name in type(self).model_fields}
        from_environment: dict[str, Any] = {
            names[key]: text for key, text in environment.items() if key in names and text
        }
        other = type(self)(**from_environment)
        other_values = {name: getattr(other, name) for name in names.values()}
        explicit = {
            name: other_values[name]
            for name, field in type(self).model_fields.items()
            if other_values[name] != field.get_default(call_default_factory=True, validated_data=other_values)
        }
        # The default host name may be the one that the daemon has saved. A name that the user has set can
        # therefore equal the default, so compare it with the system's host name too.
        if "host" in from_environment and from_environment["host"] != socket.gethostname():
            explicit["host"] = other.host
        for name in self.model_fields_set:
            explicit[name] = getattr(self, name)
        return type(self)(**explicit)

    def make_directories(self) -> None:
        """Create the run directory and the state directory with mode 0700.

        Raise UserError with the reason if a directory cannot be used.
        """
        longest = self.private_ovs_rundir / f"{'x' * IFNAME_MAX}.mgmt"
        if len(os.fsencode(longest)) > SOCKET_PATH_MAX:
            raise UserError(
                (
                    f"the path of run_dir ({self.run_dir}) is too long: this directory contains Unix "
                    f"sockets, and the full path of each socket is limited to {SOCKET_PATH_MAX} bytes"
                ),
                f"set the environment variable {PREFIX}RUN_DIR to a shorter path",
            )
        for path in (self.run_dir, self.state_dir):
            make_private(path)


def make_private(path: Path) -> None:
    """Create a directory with mode 0700 unless it exists. Raise UserError if the creation fails."""
    try:
        durable.make_directory(path, 0o700)
    except OSError as error:
        raise write_error(
            f"cannot create the directory {path}",
            path,
            error,
            (
                f"run the command as root, or set the environment variables {PREFIX}RUN_DIR and "
                f"{PREFIX}STATE_DIR to directories that you can write to"
            ),
        ) from error
