"""A pytest plugin with the options of the soak test."""

SHORT_RUN_SEEDS, SHORT_RUN_STEPS = (1,), 120
LONG_RUN_SEEDS, LONG_RUN_STEPS = (1, 2, 3, 4, 5), 400

KERNEL_RUN_STEPS = 40
KERNEL_RUN_KINDS = (
    *("kill_daemon", "kill_switch", "cut_underlay", "cut_power"),
    *("migrate_filtered_nodes", "change_address", "add_second_topology", "route_through_host"),
    "allow_dns_name",
)
"""User Mode Linux is slow, so by default it gets one seed, and only the kinds that concern the datapath."""

KINDS_WITH_VMS = "change_vm", "take_over_vm", "restore_backup", "kill_libvirt"
"""These kinds of steps need VMs, which would make a run in User Mode Linux too long."""


def pytest_addoption(parser):
    group = parser.getgroup("soak test")
    group.addoption(
        "--soak-seeds",
        type=lambda text: [int(seed) for seed in text.split(",")],
        metavar="SEED,...",
        help="Run the soak test once for each of these seeds.",
    )
    group.addoption("--soak-steps", type=int, metavar="COUNT", help="Run at least this many steps per seed.")
    for name, description in (
        ("--soak-only", "Run only these operations, and only these faults and scenarios."),
        ("--soak-without", "Leave out these kinds of steps."),
    ):
        group.addoption(
            name,
            type=lambda text: text.split(","),
            default=[],
            metavar="KIND,...",
            help=f"{description} A kind may contain wildcards, as in 'kill_*'.",
        )


def chosen_seeds(config):
    is_long = config.option.soak and not _is_on_kernel(config)
    return config.option.soak_seeds or (LONG_RUN_SEEDS if is_long else SHORT_RUN_SEEDS)


def chosen_steps(config):
    if _is_on_kernel(config):
        return config.option.soak_steps or KERNEL_RUN_STEPS
    return config.option.soak_steps or (LONG_RUN_STEPS if config.option.soak else SHORT_RUN_STEPS)


def chosen_patterns(config):
    """Return the patterns of the kinds of steps to run, and the patterns of those to leave out."""
    only, without = config.option.soak_only, config.option.soak_without
    if not _is_on_kernel(config):
        return only, without
    return only or KERNEL_RUN_KINDS, (*without, *KINDS_WITH_VMS)


def _is_on_kernel(config):
    return config.option.datapath == "kernel"
