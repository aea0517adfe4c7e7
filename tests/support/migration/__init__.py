"""Runs VMs in a lab, migrates them, and observes their traffic."""
