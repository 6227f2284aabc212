"""Loads the driver, and parses and completes connection strings.

Invariant: the user's settings override the library's defaults, and no error reveals a password.
"""

import importlib
import os
import re
from collections.abc import Mapping
from typing import Any

from .. import _timeouts as timeouts
from .drivers import options_of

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
_URL_WITH_DRIVER = re.compile(r"postgres(ql)?\+\w+://")
_ASYNCPG_ONLY = ("statement_cache_size", "prepared_statement_cache_size")


def parse(dsn: Any) -> dict[str, Any]:
    """Parses a libpq connection string or a SQLAlchemy URL. Raises the driver's error."""
    is_for_libpq = isinstance(dsn, str) and not _URL_WITH_DRIVER.match(dsn)
    try:
        return dict(_parse(dsn if is_for_libpq else make_dsn(**_settings_of_url(dsn))))
    except driver.ProgrammingError as error:
        message = str(error).strip()
    may_quote_password = is_for_libpq and re.search("password|://", dsn)
    raise driver.ProgrammingError(redacted(message) if may_quote_password else message)


def _settings_of_url(given: Any) -> dict[str, Any]:
    """Returns what SQLAlchemy would pass to libpq. Only its own URLs need it to be installed."""
    try:
        from sqlalchemy.dialects.postgresql.psycopg2 import PGDialect_psycopg2
        from sqlalchemy.engine import make_url
        from sqlalchemy.exc import ArgumentError
    except ImportError as error:
        how = "install SQLAlchemy, or begin the URL with postgresql://"
        raise ImportError(f"a URL that names a driver needs SQLAlchemy: {how}") from error

    try:
        url = make_url(given)
    except ArgumentError, ValueError:  # Both quote the port, which may be a misplaced password.
        raise driver.ProgrammingError(
            "invalid port in the SQLAlchemy URL: percent-encode special characters of the password,"
            " and write several hosts as ?host=a:5432&host=b:5432"
        ) from None
    if url.get_backend_name() not in ("postgresql", "postgres"):
        raise TypeError(f"Leases needs a PostgreSQL URL, not {url.get_backend_name()}")
    dialect: Any = PGDialect_psycopg2
    _, settings = dialect().create_connect_args(url.difference_update_query(_ASYNCPG_ONLY))
    if ssl := settings.pop("ssl", None):  # This is asyncpg's name.
        settings["sslmode"] = "require" if ssl == "true" else ssl
    return dict(settings)


def redacted(message: str) -> str:
    """Hides what libpq quotes from an invalid connection string, which may be the password."""
    if "invalid URI query parameter" in message:
        return message
    return re.sub(r'(?s)"(?!=").*"', '"..."', message.replace('"="', "="))


def count_hosts(given: Mapping[str, Any]) -> int:
    hosts = (given.get(key) or os.getenv(f"PG{key.upper()}") for key in ("host", "hostaddr"))
    return max(str(each).count(",") for each in hosts) + 1


def choice_of_host(given: Mapping[str, Any]) -> dict[str, str]:
    """Returns the setting that finds the primary among several hosts, unless the user has one."""
    has_chosen = "target_session_attrs" in given or os.getenv("PGTARGETSESSIONATTRS")
    return {} if has_chosen or count_hosts(given) == 1 else {"target_session_attrs": "read-write"}


def defaults(given: Mapping[str, Any], timeout: int) -> dict[str, Any]:
    """Returns the library's defaults for the settings that the user has not given."""
    wanted = {**_DEFAULTS, "connect_timeout": os.environ.get("PGCONNECT_TIMEOUT", timeout)}
    return {key: value for key, value in wanted.items() if key not in given}


def with_service(given: Mapping[str, Any]) -> dict[str, Any]:
    """Adds the settings from the service file, except those that equal libpq's defaults.

    libpq does not tell where a value comes from, so those cannot be told from missing ones.
    """
    service = given.get("service") or os.environ.get("PGSERVICE")
    # libpq reads the file only to connect. This sslmode makes that fail before any network access.
    options = options_of(driver, make_dsn(service=service, sslmode="invalid")) if service else []
    known = {
        each.keyword.decode(): each.val for each in options if each.val not in (None, each.compiled)
    }
    return {key: os.fsdecode(value) for key, value in known.items()} | dict(given)
