"""The library's exceptions, and functions that classify those of drivers and frameworks.

Pickled errors refer to this module and its names, so they must stay as they are.
"""

import logging
from contextlib import suppress
from datetime import datetime
from functools import cache
from typing import Any, cast

log = logging.getLogger("pg_lease")

ONE_ROLE = "give all connections the same role with ALTER ROLE .. SET role"

_DATABASE_MODULES = ("psycopg", "asyncpg", "django.db", "sqlalchemy")
# A loss can cause a refused fence, a cancel, an aborted transaction or a closed connection.
_SIGNS_OF_LOSS = ("LEASE", "57014", "25P02", "57P", "08")


class Error(Exception):
    """The base class of this library's errors. Server errors are raised as the driver's own."""

    __module__ = "pg_lease"
    sqlstate = ""

    def __init__(self, message: str, sqlstate: str = "") -> None:
        super().__init__(message)
        self.sqlstate = sqlstate


class Lost(Error):
    """The lease is lost. Stop working, because another owner can now acquire it.

    If the loss causes an error of a driver or framework, that error is also an instance of Lost
    when it leaves the `with` block or `run`.
    """

    __module__ = "pg_lease"


class NotAcquired(Error):
    """The lease did not become available within `wait`.

    recovery_end: When the server will grant leases again, if it is recovering from a failover, and
        otherwise None. It is an aware datetime, by this machine's clock.
    """

    __module__ = "pg_lease"
    recovery_end: datetime | None = None


class Unconnected(Error):
    """No connection was available, so the statement was not sent."""


class Unanswered(Unconnected):
    """No response arrived, so the statement is in doubt: it may have taken effect."""


class Unsendable(Error):
    """The driver could not encode an argument, so the statement was not sent."""


def is_db_error(error: BaseException) -> bool:
    """Returns false for the application's own errors, such as one from a signal handler."""
    return isinstance(error, Error) or type(error).__module__.startswith(_DATABASE_MODULES)


def _fields(error: BaseException) -> Any:
    """Unwraps a framework's error, and returns the object with the server's error fields."""
    while type(error).__module__.startswith(("django.db", "sqlalchemy")) and error.__cause__:
        error = error.__cause__
    return getattr(error, "diag", error)


def sqlstate(error: BaseException) -> str:
    """Returns the SQLSTATE of any driver's error, or an empty string."""
    return getattr(_fields(error), "sqlstate", None) or ""


def message_of(error: BaseException) -> str:
    """Returns the message of an error, or the name of its class if it has none."""
    try:
        return str(error) or type(error).__name__
    except Exception:  # For example, the message refers to a detached ORM object.
        return type(error).__name__


def one_line(error: BaseException) -> str:
    """Returns the message of an error, without the details and hints below it."""
    return message_of(error).strip().partition("\n")[0] or type(error).__name__


def with_detail(error: BaseException) -> str:
    """Returns the message and the server's detail in one line."""
    fields = _fields(error)
    detail = getattr(fields, "message_detail", None) or getattr(fields, "detail", None)
    return f"{one_line(error)} ({detail})" if detail else one_line(error)


def is_permanent(error: BaseException) -> bool:
    """Returns whether retrying the statement would fail in the same way.

    An error without a SQLSTATE is permanent, because it means that the driver rejected an argument
    or that the server refused the very first connection.
    """
    permanent = ("", "22", "42", "0A", "28", "3D")
    return not isinstance(error, Unconnected) and sqlstate(error)[:2] in permanent


def for_caller(error: BaseException) -> BaseException:
    """Returns the driver's error instead of an internal one."""
    is_internal = isinstance(error, Unconnected | Unsendable)
    return (error.__cause__ or Error(str(error))) if is_internal else error


@cache
def _subclass(kind: type[BaseException], base: type[Error]) -> type[BaseException]:
    def reduce(error: BaseException) -> tuple[Any, ...]:
        """Pickles the error with its first class, which has a name that can be imported."""
        if base is Lost:
            return (kind, *kind.__reduce__(error)[1:])
        return (mark_as_timeout, (kind(*error.args),))

    members = {"__module__": kind.__module__, "__slots__": (), "__reduce__": reduce}
    return type(kind.__name__, (kind, base), members)


def _add_base(error: Any, base: type) -> None:
    with suppress(TypeError):  # A class that is written in C cannot be changed.
        error.__class__ = _subclass(error.__class__, base)


def mark_as_timeout(error: Exception) -> Exception:
    """Makes a driver's timeout an instance of Error too, because programs catch either."""
    if type(error).__module__.startswith("psycopg") and not isinstance(error, Error):
        _add_base(error, Error)
    return error


def as_outage(driver: Any, message: str) -> Exception:
    """Returns an error that any handler of an outage catches: an OperationalError and an Error."""
    error: Any = mark_as_timeout(driver.errors.CannotConnectNow(message))
    error.sqlstate = "57P03"
    return cast(Exception, error)


def _can_come_from_loss(error: BaseException) -> bool:
    if isinstance(error, ExceptionGroup):
        return all(isinstance(each, Lost) or _can_come_from_loss(each) for each in error.exceptions)
    if isinstance(error, Error) or not is_db_error(error):
        return False
    if state := sqlstate(error):
        return state.startswith(_SIGNS_OF_LOSS)
    return type(error).__name__ in ("OperationalError", "InterfaceError")


def mark_as_loss(error: BaseException) -> None:
    """Makes the error an instance of Lost too, if a loss can cause it.

    It keeps its original class as a base, so existing `except` clauses still match.
    """
    if not isinstance(error, Lost) and _can_come_from_loss(error):
        _add_base(error, Lost)
