"""Define the messages of the membership service. A connection carries one line of JSON in each direction."""

import socket
import time
from typing import Final, Literal

from pydantic import Field

from vswitchctl.cluster.database.records import CaKind, ClusterRecord, Contact, Location, Record
from vswitchctl.model.document.value_types import Name
from vswitchctl.runtime.time_scale import scaled

JOIN_SERVER_NAME: Final = "join"
"""If a client sends this SNI name, the member presents its member certificate instead of its identity."""

MAX_MESSAGE_BYTES: Final = 64 * 1024
MESSAGE_TIMEOUT: Final = scaled(15.0)


class Request(Record):
    """A request of a host to a member.

    - 'ca' requests the certificate of the member CA, and needs no authentication.
    - 'join' registers `contact`. The host authenticates with the `secret` of its token.
    - 'adopt' registers `contact`. The host authenticates with a certificate from `pki issue`.
    - 'sync' reports `step` and `serving`. The host authenticates with its identity.

    The member issues a certificate for each key in `public_keys`. `certificate` is the current host
    certificate, whose names are kept. `resigned` is true after the command `db leave`. `identity` replaces an
    identity that is not valid yet, and must have the same key. `location` is the host's new location.
    """

    action: Literal["ca", "join", "adopt", "sync"]
    host: Name
    secret: str = Field(default="", repr=False)
    contact: Contact | None = None
    public_keys: dict[CaKind, str] = Field(default_factory=dict)
    certificate: str = ""
    step: int = 0
    serving: bool = False
    resigned: bool = False
    identity: str = ""
    location: Location | None = None


class Grant(Record):
    """The certificates and keys that a member sends to a host.

    `ca_keys` maps the fingerprint of each CA to its private key. Only a member receives these keys.

    `backdated` maps each CA that is not valid yet to an equivalent certificate that is valid. `location`
    is where the cluster expects the host, and is None if the host was removed.

    `is_current` is false if the replying member has no quorum, and therefore did not store the report.
    """

    cluster: ClusterRecord
    certificates: dict[CaKind, str] = Field(default_factory=dict)
    ca_keys: dict[str, str] = Field(default_factory=dict, repr=False)
    is_current: bool = True
    is_removed: bool = False
    location: Location | None = None
    backdated: dict[str, str] = Field(default_factory=dict)

    def ca_bundle(self, kind: CaKind) -> str:
        """Return the content of ca.crt.

        The signing CA comes first, because `pki issue` uses the first CA in the file.
        """
        trust = self.cluster.trust[kind]
        return "".join(self.backdated.get(ca, ca) for ca in dict.fromkeys((trust.signer, *trust.accepted)))


class Reply(Record):
    """A grant, a CA certificate or an error. If `retryable` is true, another member may succeed.

    `time` accompanies the CA certificate, and is the member's time in seconds since 1970.
    """

    grant: Grant | None = None
    ca: str = ""
    time: float | None = Field(default=None, ge=0, le=2**37)
    error: str = ""
    remedy: str = ""
    retryable: bool = False


def send_message(connection: socket.socket, message: Record) -> None:
    connection.settimeout(MESSAGE_TIMEOUT)
    connection.sendall(message.model_dump_json().encode() + b"\n")


def receive_message(connection: socket.socket) -> bytes:
    """Read one line within the limits of size and time. Raises OSError."""
    deadline = time.monotonic() + MESSAGE_TIMEOUT
    message = b""
    while not message.endswith(b"\n"):
        remaining = deadline - time.monotonic()
        if remaining <= 0:
            raise TimeoutError("the message did not arrive in time")
        connection.settimeout(remaining)
        chunk = connection.recv(MAX_MESSAGE_BYTES)
        if not chunk:
            raise ConnectionError("the connection was closed before the end of the message")
        message += chunk
        if len(message) > MAX_MESSAGE_BYTES:
            raise ConnectionError(f"the message is longer than {MAX_MESSAGE_BYTES} bytes")
    return message
