"""Parses the reply of /metrics as Prometheus does."""

from prometheus_client.parser import text_string_to_metric_families

from tests.support.daemon.stack import Stack


class Scrape:
    """One answer of /metrics, as Prometheus reads it."""

    def __init__(self, stack: Stack) -> None:
        with stack.http() as http:
            text = http.get("http://vswitchctl/metrics").raise_for_status().text
        self.families = {family.name: family for family in text_string_to_metric_families(text)}
        self.names = {sample.name for family in self.families.values() for sample in family.samples}

    def __call__(self, name: str, **labels: str) -> float:
        """The sum over the series that have these labels; there must be one."""
        family = self.families[name.removesuffix("_total")]
        found = [
            sample.value
            for sample in family.samples
            if sample.name == name and labels.items() <= sample.labels.items()
        ]
        assert found, (name, labels)
        return sum(found)
