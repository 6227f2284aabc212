"""Leases for asyncio. When a lease is lost, the task that holds it is cancelled.

Renewals run in threads, so a busy event loop does not cause a loss.
"""

import asyncio
import concurrent.futures
import functools
import inspect
import sys
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Generator
from contextlib import closing, nullcontext, suppress
from contextvars import ContextVar
from types import TracebackType
from typing import Any, Self, Unpack
from weakref import WeakKeyDictionary

from ._acquisition import Method
from ._callbacks import decorator, deferred_body, naming, require_async, require_awaitable, work_in
from ._clock import Job, Latch, after_round
from ._db import fence
from ._db.sql import HAND_OVER, RUN_FINISH_WITH_XID, SET_NOTE
from ._db.statements import numbered
from ._errors import Error, Lost, NotAcquired
from ._events import Event
from ._lease import ONE_BLOCK, BaseLease
from ._leases import BaseLeases, RunOptions, checked, not_acquired
from ._runs import Period, Run
from ._schedule import Schedule, ScheduledRun
from ._tenure import Names, Tenure
from ._timeouts import Seconds, Timing

__all__ = ["Error", "Event", "Lease", "Leases", "Lost", "NotAcquired"]


class _Inbox:
    """Passes jobs from any thread to one event loop, with one wake-up for many jobs and no lock."""

    def __init__(self) -> None:
        self._jobs: deque[Job] = deque()
        self._is_due = False

    def put(self, loop: asyncio.AbstractEventLoop, job: Job) -> None:
        self._jobs.append(job)
        if not self._is_due:
            after_round(functools.partial(self._wake, loop))

    def _wake(self, loop: asyncio.AbstractEventLoop) -> None:
        """Sets the flag only now, so that no thread depends on the round of another one."""
        if self._is_due or not self._jobs:
            return
        self._is_due = True
        try:
            loop.call_soon_threadsafe(self._run)
        except RuntimeError:  # The loop is closed.
            self._is_due = False
            self._jobs.clear()

    def _run(self) -> None:
        self._is_due = False
        while self._jobs:
            self._jobs.popleft()()


_inboxes: WeakKeyDictionary[asyncio.AbstractEventLoop, _Inbox] = WeakKeyDictionary()


def _in_loop(loop: asyncio.AbstractEventLoop, job: Job) -> Job:
    """Returns a function that any thread can call to run the job in the event loop."""
    inbox = _inboxes.get(loop) or _inboxes.setdefault(loop, _Inbox())
    return functools.partial(inbox.put, loop, job)


async def _wait(latch: Latch) -> None:
    if not latch.is_set:
        loop = asyncio.get_running_loop()
        future = loop.create_future()
        latch.then(_in_loop(loop, lambda: None if future.done() else future.set_result(None)))
        await future


async def _wait_for_all(futures: list[Any]) -> None:
    """Raises the first error once all have finished. A cancellation is passed on to them."""
    own = [asyncio.wrap_future(each) for each in futures]
    # A task that the job has cancelled is a helper. Any other cancellation leaves work undone.
    helpers = {each for each in own if isinstance(each, asyncio.Task) and each.cancelling()}
    await asyncio.gather(*own, return_exceptions=True)
    for future in own:
        with suppress(asyncio.CancelledError) if future in helpers else nullcontext():
            future.result()


def _as_failure(cancellation: asyncio.CancelledError) -> Error:
    error = Error("the job has awaited something that was cancelled")
    error.__cause__ = cancellation
    return error


def _bridge(db: Any) -> Callable[..., Awaitable[Any]] | None:
    """Returns the framework's way to run a blocking function on `db`, or None for a driver."""
    if fence.is_django(db):
        to_async = sys.modules["asgiref.sync"].sync_to_async
        return lambda function, *arguments: to_async(function)(db, *arguments)
    if hasattr(db, "session_factory"):  # This is an async_scoped_session.
        db = db()
    if hasattr(db, "run_sync"):
        return functools.partial(db.run_sync)
    if hasattr(db, "is_in_transaction") or fence.is_async(db):
        return None
    raise fence.unsuitable(db)


class Lease(BaseLease):
    """A lease that you hold, or several. Use `async with lease:` to release it.

    If the lease is lost, the block is cancelled and `async with` raises Lost.

    The methods match those of `pg_lease.Lease`. For `db`, pass a psycopg AsyncConnection, an
    asyncpg connection, or a SQLAlchemy AsyncSession or AsyncConnection. Django supports
    transactions only in synchronous functions, so call `async_to_sync(lease.fence)(connection)`
    there.
    """

    _current = ContextVar("pg_lease.aio.Lease")
    _task: asyncio.Task[Any] | None = None  # A loss cancels this task.
    _cancels = 0  # This many cancellations were pending when the block began.
    _cancelled: asyncio.Task[Any] | None = None  # A loss has cancelled this task.

    async def __aenter__(self) -> Lease:
        task = asyncio.current_task()
        self._enter(task)
        assert task
        self._task, self._cancels = task, task.cancelling()
        self._tenure.lost.then(_in_loop(task.get_loop(), self._cancel))
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._task = None
        if self._withdraw_cancel() and kind is asyncio.CancelledError:
            error = None
            try:
                # In an outage, this lets all tasks stop before their releases begin.
                await asyncio.sleep(0)
            except BaseException:
                self._stop(None, may_block=False)
                raise
        await self._leave(error)

    async def release(self) -> None:
        """Releases the lease. See `pg_lease.Lease.release`."""
        self._require_outcome()
        self._task = None
        await self._leave(None)

    async def fence(self, db: Any) -> None:
        """Guarantees that the transaction of `db` can commit only before the lease changes owner.

        Await it at the start of each transaction that writes. Raises Lost if the lease is lost.
        """
        if bridge := _bridge(db):
            await bridge(self._fence)
        else:
            fence.require_transaction(fence.is_in_transaction(db), "fence")
            self._note_fence(db, await self._query_driver(db, self._tenure.statements.fence))

    async def finish(self, db: Any, detail: str | None = None) -> None:
        """Records the success of the run in the transaction of `db`.

        See `pg_lease.Lease.finish`.
        """
        if bridge := _bridge(db):
            await bridge(self._finish, detail)
        else:
            self._begin_finish(fence.is_in_transaction(db))
            self._note_fence(db, await self._query_driver(db, RUN_FINISH_WITH_XID, detail=detail))

    async def set_note(self, db: Any, note: str | None) -> None:
        """Publishes a note in the `leases` view. See `pg_lease.Lease.set_note`."""
        if bridge := _bridge(db):
            await bridge(self._set_note, note)
        elif await self._query_driver(db, SET_NOTE, note=note, **self._tenure.arrays):
            raise self._lose_refused()

    async def hand_over(self, db: Any, successor: str | None = None) -> bool:
        """Hands the lease over. See `pg_lease.Lease.hand_over`. Cancelling it loses the lease."""
        try:
            return await self._try_hand_over(db, successor)
        except asyncio.CancelledError:
            if asyncio.current_task() is self._cancelled and self._withdraw_cancel():
                raise self._loss() from None
            raise

    async def _try_hand_over(self, db: Any, successor: str | None) -> bool:
        if bridge := _bridge(db):
            return bool(await bridge(self._hand_over, successor))
        fence.require_autocommit(fence.is_in_transaction(db), db)
        with self._hand_over_timeout(db):
            with self._handing_over():
                outcome = await self._query_driver(db, HAND_OVER, successor=successor)
                self._note_hand_over(outcome)
            return self._report_hand_over(outcome)

    async def _leave(self, error: BaseException | None) -> None:
        self._stop(error, may_block=False)
        await _wait(self._tenure.may_return)
        self._report_loss(error)

    def _cancel(self) -> None:
        if self._task:
            self._cancelled = self._task
            self._task.cancel()

    def _withdraw_cancel(self) -> bool:
        """Undoes the cancellation for a loss. Returns true if it was the only one."""
        task, self._cancelled = self._cancelled, None
        return bool(task and task.uncancel() <= self._cancels)

    def _loss(self) -> Lost:
        with suppress(RuntimeError):  # The calling thread may have no event loop.
            if asyncio.current_task() is self._task:
                # The task is about to get Lost, so cancelling it would only disturb its cleanup.
                self._task = None
        return super()._loss()

    async def _query_driver(self, db: Any, statement: str, **arguments: object) -> str | None:
        """Returns the first value of the result, or None for NULL or no row."""
        arguments |= self._tenure.parameters
        with self._guard_statement():
            if hasattr(db, "fetch"):  # asyncpg
                text, names = numbered(statement, self._tenure.schema)
                # fetchrow() would stop the statement after the first of several leases.
                rows = await db.fetch(text, *(arguments[name] for name in names))
                return fence.first_value(None, rows[0] if rows else None)
            factory = getattr(db, "cursor_factory", None)
            request = fence.request_for(factory, statement, self._tenure.schema, arguments)
            cursor = await db.execute(*request)
            return fence.first_value(cursor, await cursor.fetchone())


class Acquiring(Coroutine[Any, Any, Lease]):
    """The result of `Leases.acquire`: a coroutine that also works in `async with`."""

    def __init__(self, call: Coroutine[Any, Any, Lease]) -> None:
        self._call = call
        self._is_entered = False

    def send(self, value: Any) -> Any:
        return self._call.send(value)

    def throw(self, *error: Any) -> Any:
        return self._call.throw(*error)

    def close(self) -> None:
        self._call.close()

    def __await__(self) -> Generator[Any, None, Lease]:
        return self._call.__await__()

    async def __aenter__(self) -> Lease:
        if self._is_entered:
            raise Error(f"the result of acquire() was already used: {ONE_BLOCK}")
        self._is_entered = True
        self._lease = await self._call
        return await self._lease.__aenter__()

    async def __aexit__(self, *outcome: Any) -> None:
        await self._lease.__aexit__(*outcome)


def _enterable[**P](function: Callable[P, Coroutine[Any, Any, Lease]]) -> Callable[P, Acquiring]:
    @functools.wraps(function)
    def call(*args: P.args, **kwargs: P.kwargs) -> Acquiring:
        return Acquiring(function(*args, **kwargs))

    # Mocks and async_to_sync still have to see a coroutine function.
    return inspect.markcoroutinefunction(call)


class Leases(BaseLeases):
    """Acquires leases for asyncio.

    See `pg_lease.Leases`. It also accepts an AsyncConnectionPool.
    """

    _has_loop = True

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def run(
        self,
        name: Names,
        work: Callable[[Lease], Awaitable[object]],
        ttl: Seconds = 30,
        wait: Seconds | None = 0,
        **options: Unpack[RunOptions],
    ) -> bool:
        """Acquires the lease, awaits `work(lease)`, and releases it. See `pg_lease.Leases.run`."""
        require_async(work)
        return await self._run(name, work, *checked(ttl, wait, **options))

    async def schedule(
        self,
        name: str,
        work: Callable[[Lease], Awaitable[object]],
        *,
        once_per: Period,
        attempts: int,
        zone: str | None = None,
        start: Period | None = None,
        retry_after: Period | None = None,
        within: Period | None = None,
        ttl: Seconds = 30,
        grace: Seconds | None = None,
    ) -> None:
        """Awaits `work(lease)` at the start of each period. See `pg_lease.Leases.schedule`.

        Give it a task, and cancel that to end the schedule. That also cancels a running job, which
        is recorded as failed even if it returns, unless it has called `finish`. After `close`, the
        call returns normally.
        """

        def is_cancelled() -> bool:
            return bool(task and task.cancelling() > cancels)

        require_async(work)
        await asyncio.sleep(0)  # A pending cancellation must arrive before the others are counted.
        task = asyncio.current_task()
        cancels = task.cancelling() if task else 0
        schedule = Schedule(
            self,
            name,
            once_per=once_per,
            attempts=attempts,
            zone=zone,
            start=start,
            retry_after=retry_after,
            within=within,
            ttl=ttl,
            grace=grace,
            stop=is_cancelled,
        )
        with closing(schedule.loop()) as loop:
            for step in loop:
                if isinstance(step, ScheduledRun):
                    job = step.wrap_job(work, require_awaitable)
                    try:
                        await self._run(name, job, schedule.timing, step, is_cancelled)
                    except asyncio.CancelledError as error:
                        # A job that awaits a cancelled task must not end the schedule.
                        step.ends_schedule = is_cancelled()
                        step.error = error if step.ends_schedule else _as_failure(error)
                    except GeneratorExit:
                        raise
                    except BaseException as error:
                        step.error = error
                else:
                    await _wait(step)
        if is_cancelled():  # The job has caught the cancellation.
            raise asyncio.CancelledError

    def exclusive[**P, R](
        self,
        name: Names | Callable[..., Names],
        ttl: Seconds = 30,
        wait: Seconds | None = 0,
        **options: Unpack[RunOptions],
    ) -> Callable[[Callable[P, Awaitable[R]]], Callable[P, Coroutine[Any, Any, R | None]]]:
        """Decorates an async function to run under the lease. See `pg_lease.Leases.exclusive`."""
        name_of = naming(name)
        checked(ttl, wait, **options)

        def decorate(
            function: Callable[P, Awaitable[R]],
        ) -> Callable[P, Coroutine[Any, Any, R | None]]:
            if not inspect.iscoroutinefunction(function):
                raise TypeError("pg_lease.aio decorates only async functions")

            @functools.wraps(function)
            async def call(*args: P.args, **kwargs: P.kwargs) -> R | None:
                async def work(_: Lease) -> object:
                    results.append(await function(*args, **kwargs))
                    return deferred_body(results[0])

                results: list[R] = []
                has_run = await self.run(name_of(*args, **kwargs), work, ttl, wait, **options)
                return results[0] if has_run else None

            return call

        return decorator(name, decorate)

    async def try_acquire(
        self,
        name: Names,
        ttl: Seconds = 30,
        *,
        keep: Seconds | None = None,
        grace: Seconds | None = None,
    ) -> Lease | None:
        """Acquires the lease if it is available now, and otherwise returns None."""
        lease = await self._acquire("try_acquire", name, *checked(ttl, 0, keep, grace))
        return lease if isinstance(lease, Lease) else None

    @_enterable
    async def acquire(
        self,
        name: Names,
        ttl: Seconds = 30,
        wait: Seconds | None = None,
        *,
        keep: Seconds | None = None,
        grace: Seconds | None = None,
    ) -> Lease:
        """Waits for the lease. See `pg_lease.Leases.acquire`.

        Await the result, or use it in `async with`. To stop waiting, cancel the task.
        """
        lease = await self._acquire("acquire", name, *checked(ttl, wait, keep, grace))
        if isinstance(lease, Tenure):
            raise not_acquired(lease, lease.recovery)
        return lease

    async def release_all(self, owner: str) -> list[str]:
        """Releases all leases of an owner. See `pg_lease.Leases.release_all`."""
        await asyncio.sleep(0)  # A pending cancellation must arrive before anything is sent.
        self._source.note_caller()
        return await asyncio.to_thread(self._release_all, owner)

    async def close(self) -> None:
        """Ends waiting calls and schedules, and cancels holders. See `pg_lease.Leases.close`."""
        await asyncio.to_thread(self._close)

    async def _run(
        self,
        name: Names,
        work: Callable[[Lease], Awaitable[object]],
        timing: Timing,
        run: Run | None,
        is_cancelled: Callable[[], bool] | None = None,
    ) -> bool:
        lease = await self._acquire("run", name, timing, run)
        if isinstance(lease, Tenure):
            return False
        async with lease:
            lease._begin_callback()
            outer = Lease._current.set(lease)
            try:
                if futures := work_in(await work(lease), asyncio.Future, concurrent.futures.Future):
                    await _wait_for_all(futures)
                if is_cancelled and is_cancelled() and run and not run.is_finished_by_app:
                    raise asyncio.CancelledError  # The job may have stopped early.
                lease._tenure.succeed()
            finally:
                Lease._current.reset(outer)
        return True

    async def _acquire(
        self, method: Method, name: Names, timing: Timing, run: Run | None
    ) -> Lease | Tenure:
        """Returns the lease, or the tenure if the lease was not acquired."""
        task = asyncio.current_task()
        if task and task.cancelling():
            await asyncio.sleep(0)  # A pending cancellation must arrive before anything is sent.
        components, acquisition = self._prepare(method, name, timing, run, task)
        tenure = acquisition.tenure
        try:
            components.start(acquisition, may_block=False)
            await _wait(acquisition.done)
            is_granted = self._is_granted(components, acquisition)
            return Lease(tenure, components.releases) if is_granted else tenure
        except BaseException as error:
            if not tenure.release_is_running:
                acquisition.abandon(error)
            if isinstance(error, asyncio.CancelledError):
                await _wait(tenure.may_return)
            raise
