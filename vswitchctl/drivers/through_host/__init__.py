"""The settings with which the host's own kernel forwards packets for routers with `through_host`."""
