"""Breaks each cable, tunnel and process of the sites that `init` writes, one at a time.

`table.py` lists the failures with the manual's promises, `sites.py` starts the labs, `traffic.py` holds the
connections, and `trial.py` compares them with the promises, `status` and `trace`.
"""
