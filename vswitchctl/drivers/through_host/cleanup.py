"""Put back everything that an exit host has set."""

from vswitchctl.drivers.through_host import held_copy, routes, routing_rules, sysctls, table, witness


def stop_forwarding() -> None:
    """Undo the forwarding, and then delete the tables that restrict it. Raises ApplyError and OSError."""
    sysctls.set_ipv4_forwarding(())
    sysctls.set_ipv6_forwarding(False, ())
    routes.set_proxies(frozenset())
    routes.set_routes(frozenset())
    routing_rules.set_own_rules(frozenset())
    remove_table(table.NAME)
    witness.delete_witnesses()


def remove_table(name: str) -> None:
    """Delete one of vswitchctl's nftables tables with its held copy. Raises ApplyError."""
    held_copy.release_copies([name])
    table.delete_table(name)
