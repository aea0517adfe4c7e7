"""Keep the private key of each hub in the state directory."""

import logging
from pathlib import Path

from vswitchctl import durable
from vswitchctl.errors import UserError
from vswitchctl.pki.wireguard_keys import KeyPair, read_pair, write_new_key
from vswitchctl.shell_words import shell_command

LOG = logging.getLogger(__name__)


class HubKeys:
    """The files vpn/TOPOLOGY/TENANT.key. All methods may raise OSError."""

    def __init__(self, state_dir: Path) -> None:
        self._directory = state_dir / "vpn"

    def path(self, topology: str, tenant: str) -> Path:
        return self._directory / topology / f"{tenant}.key"

    def read(self, topology: str, tenant: str) -> KeyPair:
        """Return the keys of a hub. Raises UserError if its file is missing or unusable."""
        path = self.path(topology, tenant)
        command = shell_command("vswitchctl vpn new-key", topology=topology, tenant=tenant)
        remedy = (
            "if clients have configurations already, put your copy of that file back. Otherwise, make a key: "
            f"{command}"
        )
        if not path.exists():
            raise UserError(f"the hub of tenant '{tenant}' lacks its private key {path}", remedy)
        return read_pair(path, remedy)

    def create(self, topology: str, tenant: str) -> None:
        """Give a hub a new key in place of its present one."""
        durable.make_directory(self._directory, 0o700)
        path = self.path(topology, tenant)
        write_new_key(path)
        LOG.info("created the WireGuard key %s", path)

    def delete_all(self) -> None:
        durable.delete(self._directory)
