"""`app run` tells apps from the values of options that it does not know yet."""

import pytest

from vswitchctl.app_runner.launch import split_arguments


@pytest.mark.parametrize(
    ("words", "apps", "options"),
    [
        ("--weight delay my.app", ["my.app"], [["--weight", "delay"]]),
        ("--weight=delay my.app", ["my.app"], [["--weight=delay"]]),
        ("--fast a.py --slow ryu.app.ofctl_rest", ["a.py", "ryu.app.ofctl_rest"], [["--fast"], ["--slow"]]),
        ("a.py --offset -1 -k 3", ["a.py"], [["--offset", "-1"], ["-k", "3"]]),
        ("--app-lists a,b --app-lists=c,d", ["a", "b", "c", "d"], []),
    ],
)
def test_each_word_is_an_app_or_belongs_to_an_option(
    words: str, apps: list[str], options: list[list[str]]
) -> None:
    assert split_arguments(words.split()) == (apps, options)
