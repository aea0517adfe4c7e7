"""Run a lab, which emulates the hosts of a topology in namespaces on one computer."""
