"""Read and change the configuration database (OVSDB) of Open vSwitch."""
