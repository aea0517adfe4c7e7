"""Code that all commands share: the global options, common arguments and the output functions."""
