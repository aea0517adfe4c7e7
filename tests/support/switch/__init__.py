"""Runs private instances of Open vSwitch and the drivers, without a daemon."""
