"""A variant of the migration topology that uses a physical LAN instead of tunnels."""

import yaml

from tests.support.migration.guests import GuestLab


def over_the_lan(hosts: GuestLab) -> str:
    """The topology with `web` on the physical LAN, and no overlay."""
    document = yaml.safe_load(hosts.file.read_text())
    del document["nodes"]["fabric"], document["networks"]["spare"]
    document["nodes"]["rack"]["trunk"] = {"web": 101}
    document["links"] = [link for link in document["links"] if "fabric" not in link["ends"]]
    return yaml.safe_dump(document)
