"""Warns about a thread or task that waits for a lease while it holds one.

Invariant: this only warns, because another thread may yet release the lease that the waiter holds.
"""

from . import _timeouts as timeouts
from ._clock import clock
from ._process import Process
from ._tenure import STOPPED, Tenure

# This maps each name that the process holds to its tenure and to the origin of its Leases object.
_held: dict[str, tuple[Tenure, object]] = {}


class Deadlocks:
    """Tracks waiters. Any thread calls it without a lock, and the timer checks a copy."""

    def __init__(self, origin: object, process: Process) -> None:
        self._origin = origin
        self._process = process
        self._waiting: dict[Tenure, float] = {}  # Each wait counts as long from this time on.

    def note_wait(self, tenure: Tenure) -> None:
        for name in tenure.names:
            held, origin = _held.get(name, (None, None))
            if held and held.caller is tenure.caller and _holds(held) and origin == self._origin:
                tenure.warn(
                    f'the holder of lease "{name}" is waiting for its own lease:'
                    " leases are not reentrant, so remove the nested call"
                )
                return
        self._waiting[tenure] = at = clock() + timeouts.DEADLOCK_WARNING_DELAY
        self._process.timer.ensure(self._check, at)

    def note_held(self, tenure: Tenure) -> None:
        self._waiting.pop(tenure, None)
        for name in tenure.names:
            _held[name] = (tenure, self._origin)

    def forget(self, tenure: Tenure) -> None:
        self._waiting.pop(tenure, None)
        for name in tenure.names:
            if tenure in _held.get(name, ()):
                _held.pop(name, None)

    def _check(self) -> None:
        now, waiting = clock(), self._waiting.copy()
        if long := [tenure for tenure, at in waiting.items() if at <= now]:
            holders = _by_caller()
            for tenure in long:
                is_waiting = self._waiting.pop(tenure, None) and tenure.state not in STOPPED
                if is_waiting and (held := holders.get(tenure.caller)):
                    self._process.log.write(_warning(held, tenure))
        if later := [at for at in waiting.values() if at > now]:
            next_check = max(min(later), now + timeouts.DEADLOCK_CHECK_INTERVAL)
            self._process.timer.set(self._check, next_check)


def _holds(tenure: Tenure) -> bool:
    return tenure.is_local and tenure.state not in STOPPED


def _warning(held: Tenure, awaited: Tenure) -> str:
    if held.state in STOPPED:
        waiter = f"an open fenced transaction still holds {held.title}, and a call"
    else:
        waiter = f"the holder of {held.title}"
    return (
        f"possible deadlock: {waiter} has waited {timeouts.DEADLOCK_WARNING_DELAY} s"
        f" for {awaited.title}; acquire all the leases in one call, with a list of names"
    )


def _by_caller() -> dict[object, Tenure]:
    """Returns the last lease that each thread or task still holds, or keeps by its fence.

    A fence counts only for a long wait, because the server has confirmed it by then.
    """
    return {
        held.caller: held
        for held, _ in _held.copy().values()
        if _holds(held) or (held.is_local and held.may_have_open_fence())
    }
