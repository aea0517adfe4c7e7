"""Start, supervise, control and stop the processes of Open vSwitch and of the intent database."""
