"""Give the options of ryu-manager and of the apps to oslo.config, where os-ken and the apps read them."""

import io
from collections.abc import Iterable, Mapping, Sequence
from contextlib import redirect_stderr, suppress
from itertools import chain
from pathlib import Path
from typing import Any

import oslo_config.cfg
from os_ken import cfg, log
from oslo_config.iniparser import BaseParser

from vswitchctl.errors import UserError
from vswitchctl.model.document.controllers import controller_address

_REPLACED = {
    "ofp_ssl_listen_port": "use --listen ssl:ADDRESS:PORT",
    "ctl_privkey": "use --key",
    "ctl_cert": "use --certificate",
    "ca_certs": "use --switch-ca",
    "ciphers": "remove it",
    "ofp_switch_address_list": "give the bridges the key 'controller'",
}
"""The options of os-ken's own listener, which does not run."""

cfg.CONF.register_cli_opts([cfg.BoolOpt("enable-debugger", default=False)])  # `__main__` acts on it.


class Settings:
    """Parses the options again whenever an app registers one.

    oslo.config wants all options to be registered before it parses any. However, an app registers its options
    while it is imported, and may read them or the configuration file on its next line.
    """

    def __init__(self, options: Sequence[Sequence[str]]) -> None:
        """Parse the options that are known so far. Each item of `options` is a name with its values."""
        self._options = options
        self._register = cfg.CONF.register_cli_opt
        _accept_byte_order_marks()
        cfg.CONF.set_default("ofp_listen_host", "127.0.0.1")
        self._parse_known()

    def finish(self) -> None:
        """Raise UserError if an option is invalid, or if no app has registered it."""
        for option in self._options:
            if problem := self._parse(option):
                raise UserError(
                    f"cannot use '{' '.join(option)}': {problem}",
                    "correct the option, or if its app expects a patched Ryu, register it with --user-flags",
                )
        try:
            self._call(list(chain(*self._options)))
        except cfg.RequiredOptError as error:
            raise UserError(str(error), "give it on the command line or with --config-file") from error
        for name, remedy in _REPLACED.items():
            if cfg.CONF[name]:
                raise UserError(f"'app run' does not have Ryu's option --{name.replace('_', '-')}", remedy)

    def _register_late(self, *args: Any, **kwargs: Any) -> Any:
        cfg.CONF.clear()
        is_new = self._register(*args, **kwargs)
        self._parse_known()
        return is_new

    def _parse_known(self) -> None:
        known = [option for option in self._options if not self._parse(option)]
        self._parse(list(chain(*known)))

    def _parse(self, words: Sequence[str]) -> str:
        """Parse a part of the command line, and return what is wrong with it."""
        try:
            with redirect_stderr(io.StringIO()) as output, suppress(cfg.RequiredOptError):
                self._call(words)
        except SystemExit:  # argparse has printed its usage, and then the problem.
            return output.getvalue().rpartition("error: ")[2].strip()
        except (oslo_config.cfg.Error, OSError, UnicodeError) as error:
            raise UserError(str(error), "check the file of --config-file") from error
        return ""

    def _call(self, words: Sequence[str]) -> None:
        cfg.CONF.register_cli_opt = self._register  # Parsing registers --config-file.
        try:
            cfg.CONF(list(words), project="ryu", default_config_files=[], default_config_dirs=[])
        finally:
            cfg.CONF.register_cli_opt = self._register_late


def _accept_byte_order_marks() -> None:
    """Editors on Windows begin a file with this mark, which oslo.config would take for a part of a key."""
    parse = BaseParser.parse

    def parse_without_mark(parser: Any, lines: Iterable[str]) -> None:
        parse(parser, [line.removeprefix("\ufeff") for line in lines])

    BaseParser.parse = parse_without_mark


def check_values(group: Mapping[str, Any] = cfg.CONF) -> None:
    """Read every option, because oslo.config would report a bad value only when a handler reads it."""
    for name in group:
        try:
            value = group[name]
        except oslo_config.cfg.NoSuchOptError as error:
            problem = f"the value of the option {name} has a $ that names no other option"
            raise UserError(problem, "write $$ for a dollar sign") from error
        if isinstance(value, cfg.ConfigOpts.GroupAttr):
            check_values(value)


def start_logging() -> None:
    if cfg.CONF.log_dir:  # os-ken would name the file after the outermost frame, which is Python's own.
        cfg.CONF.set_default("log_file", str(Path(cfg.CONF.log_dir, "ryu-manager.log")))
    try:
        log.init_log()
    except (OSError, KeyError, RuntimeError, ValueError) as error:
        raise UserError(f"cannot set up the log: {error}", "check the options for logging") from error


def read_tcp_address() -> str | None:
    """Return the address that Ryu's options for the OpenFlow port name, if the user has given one of them."""
    host = cfg.CONF.ofp_listen_host
    port = cfg.CONF.ofp_tcp_listen_port
    if port is None and not cfg.CONF.get_location("ofp_listen_host").location.is_user_controlled:
        return None
    host = {"localhost": "127.0.0.1", "::1": "[::1]"}.get(host, host)
    try:
        return controller_address(f"tcp:{host}:{port or 6653}")
    except ValueError as error:
        raise UserError("--ofp-listen-host or --ofp-tcp-listen-port is invalid", str(error)) from error
