"""Loads the driver, and parses and completes connection strings.

Invariant: the user's settings override the library's defaults, and no error reveals a password.
"""

import configparser
import importlib
import os
import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Any
from urllib.parse import quote, urlencode

from .. import _timeouts as timeouts

try:
    driver = importlib.import_module("psycopg")
    _parse, make_dsn = driver.conninfo.conninfo_to_dict, driver.conninfo.make_conninfo
except ImportError as missing:
    try:
        driver = importlib.import_module("psycopg2")
    except ImportError as other:
        how = f"pip install 'psycopg[binary]' ({missing}; {other})"
        raise type(other)(f"pg_lease needs psycopg or psycopg2: {how}") from None
    _parse, make_dsn = driver.extensions.parse_dsn, driver.extensions.make_dsn

# With these defaults, a connection ends within a minute after the server has vanished.
_DEFAULTS = {
    "keepalives_idle": timeouts.KEEPALIVE_DELAY,
    "keepalives_interval": timeouts.KEEPALIVE_INTERVAL,
    "keepalives_count": 3,
    "tcp_user_timeout": 1000 * timeouts.TCP_USER_TIMEOUT,
    "fallback_application_name": "pg_lease",
}
_PATHS = ("host", "passfile", "sslcert", "sslkey", "sslrootcert", "sslcrl", "sslcrldir")
_URL_WITH_DRIVER = re.compile(r"postgres(?:ql)?\+\w+://(?:([^:/]*):([^@]*)@)?")
_URL = re.compile(r"postgres(?:ql)?://")
# libpq keeps a plus in a URL, but SQLAlchemy writes one for a space. In options that match this
# pattern, it can only mean a space.
_OPTIONS_WITH_PLUS = re.compile(r"(?<=[?&]options=)(-c\+|(?![^&]*%20)[^&]*\+-[-c])[^&]*")


def text_of(url: Any) -> str:
    """Renders a SQLAlchemy URL object in a form that `parse` recognizes as SQLAlchemy's."""
    if url.get_backend_name() != "postgresql":
        raise TypeError(f"Leases needs a PostgreSQL URL, not {url.get_backend_name()}")
    start = url.set(drivername="postgresql+psycopg", query={}).render_as_string(hide_password=False)
    return f"{start}?{urlencode(url.query, doseq=True, quote_via=quote)}"


def parse(dsn: str) -> dict[str, Any]:
    """Parses a libpq connection string or a SQLAlchemy URL. Raises the driver's error."""
    if url := _URL_WITH_DRIVER.match(dsn):
        userinfo = "" if url[1] is None else f"{quote(url[1], safe='%')}:{quote(url[2], safe='%')}@"
        rest = dsn[url.end() :].replace(" ", "%20")
        rest = re.sub(r"(?<=[?&])ssl=(?!true)", "sslmode=", rest)  # asyncpg spells it `ssl`.
        rest = re.sub(r"(?<=[?&])(prepared_)?statement_cache_size=\d+&?", "", rest)
        dsn = f"postgresql://{userinfo}{rest.rstrip('?&')}"
    is_url = _URL.match(dsn)
    if is_url:
        dsn = _OPTIONS_WITH_PLUS.sub(lambda options: options[0].replace("+", "%20"), dsn)
    try:
        settings = dict(_parse(dsn))
        return _with_spaces_in_paths(settings) if is_url else settings
    except driver.ProgrammingError as error:
        message = str(error).strip()
    raise driver.ProgrammingError(redacted(message) if re.search("password|://", dsn) else message)


def redacted(message: str) -> str:
    """Hides what libpq quotes from an invalid connection string, which may be the password."""
    if "invalid URI query parameter" in message:
        return message
    return re.sub(r'(?s)"(?!=").*"', '"..."', message.replace('"="', "="))


def _with_spaces_in_paths(settings: dict[str, Any]) -> dict[str, Any]:
    """Reads a plus as a space if the file exists only under that spelling."""
    for key in settings.keys() & _PATHS:
        spaced = settings[key].replace("+", " ")
        if spaced != settings[key] and os.path.exists(spaced) and not os.path.exists(settings[key]):
            settings[key] = spaced
    return settings


def defaults(given: Mapping[str, Any], timeout: int) -> dict[str, Any]:
    """Returns the library's defaults for the settings that the user has not given."""
    wanted = {**_DEFAULTS, "connect_timeout": os.environ.get("PGCONNECT_TIMEOUT", timeout)}
    return {key: value for key, value in wanted.items() if key not in given}


def with_service(given: Mapping[str, Any]) -> dict[str, Any]:
    """Adds the settings from the service file."""
    service = given.get("service") or os.environ.get("PGSERVICE")
    return {**(_settings_of(service) if service else {}), **given}


def _settings_of(service: str) -> dict[str, str]:
    system = os.environ.get("PGSYSCONFDIR", "/etc/postgresql-common") + "/pg_service.conf"
    for path in (os.environ.get("PGSERVICEFILE", os.path.expanduser("~/.pg_service.conf")), system):
        services = configparser.RawConfigParser(strict=False, allow_no_value=True)
        with suppress(configparser.Error, UnicodeError):  # The file may also lack the service.
            services.read(path)
            return dict(services.items(service))
    return {}
