"""Write the DNS records of networks in the syntax of dnsmasq.

dnsmasq rereads the files with plain names on SIGHUP, but it reads a wildcard only when it starts.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence

from vswitchctl.topology.queries.dns_records import Record, find_covering


def hosts_lines(records: Iterable[Record], own_domain: str) -> Iterator[str]:
    """Yield the lines for hosts(5). A name directly in the service's own domain also resolves without it."""
    for record in records:
        if not record.is_wildcard:
            label, _, domain = record.name.partition(".")
            short = f" {label}" if domain == own_domain else ""
            yield from (f"{address} {record.name}{short}" for address in record.addresses)


def without_addresses(hosts: str, addresses: Collection[str]) -> str:
    """Return a file in the format of hosts(5) without the lines of some addresses."""
    return "".join(
        line for line in hosts.splitlines(keepends=True) if line.partition(" ")[0] not in addresses
    )


def wildcard_lines(records: Iterable[Record]) -> list[str]:
    """Return the settings for wildcards. They are sorted, so that a reordered file restarts nothing."""
    lines = []
    for record in sorted(records):
        if record.is_wildcard:
            lines += [f"address=/{record.name}/{address}" for address in sorted(record.addresses)]
            # Since version 2.86, the other types of query would be forwarded (--address in dnsmasq(8)).
            # Its synonym 'local' would hide the name from all networks of the host (`Instance.domains`).
            lines.append(f"server=/{record.name}/")
    return lines


def server_lines(records: Sequence[Record], domains: Collection[str]) -> Iterator[str]:
    """Yield the lines for --servers-file that keep dnsmasq from forwarding the names outside its `domains`.

    Otherwise, a name with only an IPv4 record would get its IPv6 address from the public DNS.
    """
    wildcards = {record.name for record in records if record.is_wildcard}
    unforwarded = wildcards.union(domains, (f"*.{domain}" for domain in domains))
    for record in records:
        if not find_covering(record.name, unforwarded):
            yield f"server=/{record.name}/"
            if f"*.{record.name}" not in wildcards:
                yield f"server=/*.{record.name}/#"  # The names below it are still forwarded.
