"""A pytest plugin with the options of the soak test."""

SHORT_RUN_SEEDS, SHORT_RUN_STEPS = (1,), 120
LONG_RUN_SEEDS, LONG_RUN_STEPS = (1, 2, 3, 4, 5), 400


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
    return config.option.soak_seeds or (LONG_RUN_SEEDS if config.option.soak else SHORT_RUN_SEEDS)


def chosen_steps(config):
    return config.option.soak_steps or (LONG_RUN_STEPS if config.option.soak else SHORT_RUN_STEPS)
