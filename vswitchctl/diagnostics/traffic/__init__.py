"""List the allowed and the dropped traffic of a host, with the rule that decides."""
