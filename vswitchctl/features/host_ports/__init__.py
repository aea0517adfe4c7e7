"""Host ports: devices with which the host itself reaches the endpoints of a network."""
