"""Run tcpdump, and read the pcap format."""
