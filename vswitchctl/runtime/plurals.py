"""Format counts with a singular or plural noun, such as '1 flow' and '2 flows'."""


def counted(count: float, noun: str, plural: str = "") -> str:
    """Return a text such as '1 flow', '2 flows' or '0.5 seconds'.

    Pass `plural` for an irregular plural, such as 'entries'. A float is printed with at most six significant
    digits.
    """
    number = f"{count:g}" if isinstance(count, float) else str(count)
    if number == "1":
        return f"1 {noun}"
    return f"{number} {plural or noun + 's'}"
