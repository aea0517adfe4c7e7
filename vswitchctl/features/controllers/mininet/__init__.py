"""Trace packets and list flows in a lab that Mininet has built in a sandbox. Nothing here changes it.

Each request describes the running lab as a topology in memory, and gives that to the usual services.
"""
