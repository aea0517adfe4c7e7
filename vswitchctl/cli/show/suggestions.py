"""Build the errors of `show` for unknown object types and names."""

from collections.abc import Sequence
from typing import Any, Final

from vswitchctl.cli.parsing.tasks import advise_on_task
from vswitchctl.cli.show.nouns import NOUNS, SPELLINGS
from vswitchctl.errors import NotFound, UserError
from vswitchctl.shell_words import shell_command
lazy from vswitchctl.cli.show.noun import Noun
lazy from vswitchctl.cli.show.site import Site
lazy from vswitchctl.topology.similar_names import list_some, nearest

ALL_NOUNS: Final = f"choose one of these kinds of objects: {', '.join(SPELLINGS)}"

MIN_SIMILARITY: Final = 0.7
"""The minimum similarity for a "did you mean" suggestion.

Many object types have short names, so a lower value would produce a suggestion for almost any word.
"""


def similar_noun(word: str) -> str | None:
    return nearest(word, NOUNS, cutoff=MIN_SIMILARITY)


def unknown_noun(word: str, name: str | None) -> UserError:
    """Return the error for an unknown object type."""
    if name is not None and name in NOUNS:
        remedy = f"give the kind of object first: {shell_command('vswitchctl show', name, word)}"
    else:
        similar = similar_noun(word)
        remedy = f"did you mean '{similar}'?" if similar else advise_on_task([word]) or ALL_NOUNS
    return UserError(f"'{word}' is not a kind of object that 'vswitchctl show' can list", remedy)


def unknown_word(word: str, names: Sequence[str]) -> NotFound:
    """Return the error for a word that is neither an object type nor the name of an object."""
    similar = nearest(word, [*NOUNS, *names], cutoff=MIN_SIMILARITY) or nearest(word, names)
    remedy = f"did you mean '{similar}'?" if similar else advise_on_task([word]) or ALL_NOUNS
    return NotFound(f"'{word}' is neither a kind of object nor the name of an object", remedy)


def remedy_for_name(noun: Noun, views: Sequence[Any], name: str) -> str:
    """Return the advice for an unknown name: a similar object name, or a list of the existing names."""
    usual_names = list(dict.fromkeys(noun.primary_name(view) for view in views))
    all_names = list(usual_names)
    for view in views:
        all_names += noun.all_names(view)
    similar = nearest(name, dict.fromkeys(all_names))
    if similar:
        return f"did you mean '{similar}'?"
    return f"choose from {list_some(usual_names)}" if usual_names else "no objects of this kind exist yet"


def missing_hosts_text(site: Site) -> str:
    """Return a note that a search may be incomplete because some hosts did not reply.

    Return an empty string if all hosts replied.
    """
    # The key "*" is not a host. It means that the daemon could not list the other hosts.
    hosts = sorted((site.missing_hosts.keys() - {"*"}) | site.client.absent_hosts)
    if not hosts:
        return ""
    return f" (the search may be incomplete, because these hosts did not reply: {list_some(hosts)})"
