"""The errors with which a validator refuses a value. The loader of a file builds its messages from them."""


class InvalidValue(ValueError):
    """`example` is a valid value, and `detail` is the error of a library, which a file's report omits."""

    example_lead = ", e.g. "

    def __init__(self, problem: str, remedy: str = "", *, example: str = "", detail: object = "") -> None:
        text = problem
        for separator, part in ((self.example_lead, example), (": ", detail), ("; ", remedy)):
            if part:
                text += f"{separator}{part}"
        super().__init__(text)
        self.problem = problem
        self.remedy = remedy
        self.example = example


class NotARange(InvalidValue):
    """The value does not have the form of a range of addresses."""


class NotASubnet(InvalidValue):
    """The value is malformed, or has host bits set."""


class NotAnAddressOrSubnet(NotASubnet):
    example_lead = ": write a valid value, e.g. "
