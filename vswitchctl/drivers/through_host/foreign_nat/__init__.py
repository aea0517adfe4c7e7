"""The rules with which other programs change the destination of packets that arrive at the host."""
