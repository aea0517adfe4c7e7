"""Argument parsing for all commands: alternative spellings, output formats, topology files and help."""
