"""This package contains the options, the proposals and the templates of the command `init`."""
