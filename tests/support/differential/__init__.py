"""Compare the answers of vswitchctl with real packets, before and after random changes.

`generator` makes the topologies and changes them with `edits`, and `schema_keys` lists the keys they lack.
`outside` builds the systems around them, and `packets` finds the fate of each packet. A judge, such as
`trace_answers`, compares the answers of one command with those fates, and counts them in a `Tally`. It learns
about the topology from `layout`, so that it shares no mistake with the product's model. To judge a further
command, add such a module and call it in `trial`.
"""
