"""Start, supervise, control and stop Open vSwitch and the server of vswitchctl's own database."""
