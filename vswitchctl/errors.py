"""The errors of vswitchctl. The class of an error says whether a retry can succeed.

- The user can correct the cause of a `UserError`.
- After a `RetryableError`, the reconcile loop waits and tries again.
- An `InternalError` is a defect in vswitchctl.
"""

from typing import Any, ClassVar

__all__ = [
    "Aborted",
    "AppFailed",
    "ApplyError",
    "Conflict",
    "ConsentRequired",
    "Forbidden",
    "InternalError",
    "InvalidTopology",
    "NotFound",
    "Outdated",
    "RetryableError",
    "Unreachable",
    "UserError",
    "VswitchctlError",
]


class VswitchctlError(Exception):
    """The base class of all errors. `message` says what failed and why, and `remedy` says what to do."""

    retryable: ClassVar[bool] = False

    def __init__(self, message: str, remedy: str = "") -> None:
        super().__init__(message)
        self.message = message
        self.remedy = remedy

    def __str__(self) -> str:
        return f"{self.message}; {self.remedy}" if self.remedy else self.message


class UserError(VswitchctlError):
    """The request cannot be carried out, and the user must change the request or the system."""


class InvalidTopology(UserError):
    """A topology document has errors. `findings` lists all errors and warnings."""

    def __init__(self, findings: tuple[object, ...]) -> None:
        lines = "\n".join(str(f) for f in findings)
        super().__init__(lines)
        self.findings = findings


class Conflict(UserError):
    """A device, name or numeric ID is already in use by another topology or another program."""


class Outdated(Conflict):
    """The topology has changed since the caller read it."""


class ConsentRequired(Conflict):
    """A change would harm something that it does not name. `harms` has the warnings that are not accepted."""

    def __init__(self, message: str, remedy: str = "", harms: tuple[Any, ...] = ()) -> None:
        super().__init__(message, remedy)
        self.harms = harms


class NotFound(UserError):
    """The requested object does not exist."""


class Forbidden(UserError):
    """The caller's role or tenant does not permit the request."""


class Aborted(UserError):
    """The user cancelled the operation before it finished, and nothing has changed."""


class AppFailed(UserError):
    """An OpenFlow app that the Python client runs has raised an exception, hangs or has ended."""


class RetryableError(VswitchctlError):
    """The operation failed, but a later retry may succeed without any change to the topology."""

    retryable: ClassVar[bool] = True


class Unreachable(RetryableError):
    """A process, socket or database does not reply."""


class ApplyError(RetryableError):
    """The kernel, the database or the switch refused a change."""


class InternalError(VswitchctlError):
    """A defect in vswitchctl caused the error. Invalid input alone never raises this error."""
