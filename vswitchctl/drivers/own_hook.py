"""Delete the daemon's copy of the libvirt hook. A purge does so even if libvirt's library is gone."""

from contextlib import suppress

from vswitchctl import durable
from vswitchctl.model.state.libvirt_hooks import OWN_HOOK


def delete_own_hook() -> None:
    """Raise OSError on failure. libvirt needs no reload, because it lists the directory for each call."""
    if OWN_HOOK.exists():
        durable.delete(OWN_HOOK)
        with suppress(OSError):  # The directory has other hooks.
            OWN_HOOK.parent.rmdir()
