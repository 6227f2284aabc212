"""A run: one attempt at work that is done once for each key.

Invariant: the library records a success only for work that has ended normally with its lease.
"""

from datetime import timedelta

from ._drivers import Arguments
from ._errors import Error, sqlstate
from ._session import Session
from ._statements import NO_WAIT, PERIOD, RUN_DUE, RUN_FINISH, RUN_START
from ._times import Seconds

Period = Seconds | str

_LONGEST_DETAIL = 2000  # the server keeps less


def _interval(period: Period) -> str:
    if isinstance(period, str):
        return period
    length = period if isinstance(period, timedelta) else timedelta(seconds=period)
    return f"{length.days} days {length.seconds:+}.{length.microseconds:06} s"


class Run:
    def __init__(self, period: Arguments, key: str | None, attempts: int) -> None:
        self.key = key
        self.attempt: int | None = None
        self.is_finished_by_work = False  # in a transaction that may be open, or rolled back
        self._period = period
        self._attempts = attempts
        self._failure: str | None = None
        self._is_recorded = False

    @classmethod
    def checked(
        cls,
        once_per: Period | None = None,
        zone: str | None = None,
        start: Period | None = None,
        once: str | None = None,
        attempts: int | None = None,
    ) -> "Run | None":
        """Converts the options of a caller. Raises ValueError. The server checks their values."""
        if once_per is None and (zone is not None or start is not None):
            raise ValueError("zone and start need once_per")
        if once_per is None and once is None:
            if attempts is not None:
                raise ValueError("attempts needs once or once_per")
            return None
        if once_per is not None and once is not None:
            raise ValueError("once and once_per exclude each other")
        if not isinstance(once, str | None) or not isinstance(attempts, int | None):
            raise TypeError("once must be a str, and attempts an int")
        period = {
            "every": _interval(once_per or 0),
            "zone": zone and str(zone),  # it may be a ZoneInfo
            "start": _interval(start or 0),
        }
        return cls(period, once, 1 if attempts is None else attempts)

    def is_due(self, session: Session, claim: Arguments, until: float) -> bool:
        """Fixes the key. Returns false if it has succeeded, or its attempts are used up."""
        try:
            if self.key is None:
                self.key = session.ask(PERIOD, self._period, until)
            return self._ask(session, RUN_DUE, claim, until) == "t"
        except Exception as error:
            if sqlstate(error) != "42883":
                raise
            how = "run ALTER EXTENSION lease UPDATE, or the current script lease-hosted.sql"
            raise Error(f"once and once_per need version 1.2 of lease: {how}", "42883") from error

    def start(self, session: Session, claim: Arguments, until: float) -> bool:
        """Returns false if the key is no longer due."""
        answer = self._ask(session, RUN_START, claim, until)
        self.attempt = int(answer) if answer else None
        return bool(answer)

    def fail(self, error: BaseException) -> None:
        text = (str(error) or type(error).__name__)[:_LONGEST_DETAIL].replace("\0", "\\0")
        self._failure = text.encode(errors="backslashreplace").decode()

    @property
    def is_open(self) -> bool:
        """Whether the library has to record the end."""
        is_left_to_work = self.is_finished_by_work and self._failure is None
        return self.attempt is not None and not self._is_recorded and not is_left_to_work

    def finish(self, session: Session, claim: Arguments, until: float) -> None:
        statement = RUN_FINISH + NO_WAIT if self.is_finished_by_work else RUN_FINISH
        outcome = {**claim, "succeeded": self._failure is None, "detail": self._failure}
        try:
            session.ask(statement, outcome, until)
        except Exception as error:
            is_of_encoding = sqlstate(error) == "22P05" or isinstance(error, UnicodeError)
            if is_of_encoding and self._failure and not self._failure.isascii():
                self._failure = self._failure.encode("ascii", "backslashreplace").decode()
                self.finish(session, claim, until)
            elif sqlstate(error) != "55000":  # the work or an unanswered call has finished it
                raise
        self._is_recorded = True

    def _ask(self, session: Session, statement: str, claim: Arguments, until: float) -> str | None:
        return session.ask(statement, {**claim, "key": self.key, "attempts": self._attempts}, until)
