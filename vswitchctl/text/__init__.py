"""Prepare text for messages, command output and logs."""
