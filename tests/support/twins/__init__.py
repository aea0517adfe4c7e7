"""Build one site with declared, with joined and with adopted VMs, and ask all three the same questions.

`design.py` draws the site from a seed, and `site.py` builds it. `questions.py` lists every command and route,
`answers.py` removes the origin from their answers, and `packets.py` judges them by real packets.
`versions.py` builds the same site with IPv4, with IPv6 and with both.
"""
