"""A FastAPI service with a lease for each request. Run it with `uvicorn fastapi_app:app`."""

import asyncio
from collections.abc import AsyncIterator
from http import HTTPStatus
from typing import Annotated

from fastapi import Depends, FastAPI, Request, Response
from fastapi.responses import StreamingResponse

from pg_lease import NotAcquired, aio

app = FastAPI()
leases = aio.Leases()  # uses PGHOST, PGDATABASE and so on


async def lock_order(order: int) -> AsyncIterator[aio.Lease]:
    async with leases.acquire(f"order-{order}", wait=60) as lease:
        yield lease


@app.exception_handler(NotAcquired)
async def refuse(request: Request, error: NotAcquired) -> Response:
    if error.recovery_end:  # the database grants no leases for a while after a failover
        return Response(status_code=HTTPStatus.SERVICE_UNAVAILABLE)
    return Response(status_code=HTTPStatus.CONFLICT)


# This scope releases the lease before the response is sent, so that a loss fails the request.
@app.post("/orders/{order}")
def ship(lease: Annotated[aio.Lease, Depends(lock_order, scope="function")]) -> int:
    lease.check()  # a loss cannot cancel a plain function
    return lease.token


# Since FastAPI 0.118, a dependency lasts until the response has ended or the client has left.
@app.get("/orders/{order}/progress", dependencies=[Depends(lock_order)])
async def progress() -> StreamingResponse:
    async def lines() -> AsyncIterator[str]:
        for percent in range(100):
            yield f"{percent}%\n"
            await asyncio.sleep(1)

    return StreamingResponse(lines())
