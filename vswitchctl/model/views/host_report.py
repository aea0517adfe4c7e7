"""The API view of a host's versions, settings and logs, for `vswitchctl doctor --bundle`."""

from pydantic import Field

from vswitchctl.model.views.common import View


class LogView(View):
    """The latest lines of a log."""

    lines: tuple[str, ...] = ()
    cut: bool = Field(False, description="True if the log has older lines.")
    withheld: int = Field(0, description="The number of lines that were left out, as they may hold secrets.")
    error: str = Field("", description="The reason why the log could not be read.")


class HostReportView(View):
    """The versions, the settings and the logs of one host, without secrets."""

    versions: dict[str, str]
    settings: dict[str, str]
    logs: dict[str, LogView] = Field(description="The logs by name, such as 'ovs-vswitchd'.")
