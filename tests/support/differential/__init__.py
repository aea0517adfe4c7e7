"""Compare the answers of vswitchctl with real packets, before and after random changes.

`generator` makes the topologies and their changes, `outside` builds the systems around them, and `packets`
finds the fate of each packet. Every other module judges the answers of one command, and counts them in a
`Tally`. To judge a further command, add such a module and call it in tests/system/test_true_answers.py.
"""
