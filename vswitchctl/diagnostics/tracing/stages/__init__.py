"""Summarise a traced path as stages in plain words: source, ACLs, router, NAT, links and destination."""
