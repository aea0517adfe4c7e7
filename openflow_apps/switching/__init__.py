"""The flows of layer 2 switching: VLANs, MAC learning, and ARP and ND suppression."""
