"""What all modes of the probes share. PROBE_DRIVER=psycopg2 selects that driver."""

import importlib
import os
import sys
import time
from collections.abc import Callable
from typing import Any

if os.environ.get("PROBE_DRIVER") == "psycopg2":
    sys.modules["psycopg"] = None  # type: ignore[assignment]  # as if it was not installed
driver = importlib.import_module(os.environ.get("PROBE_DRIVER", "psycopg"))

from pg_lease import Lost, NotAcquired  # noqa: E402

ttl = float(sys.argv[3])


class OwnError(Exception):
    """The work has failed."""


class GivenUp(Exception):
    """The program does not wait for the lease any more."""


def tell(*words: object) -> None:
    """Writes a line in one piece, because many threads tell."""
    os.write(1, f"{time.time():.6f} {' '.join(map(str, words))}\n".encode())


def complain(*words: object) -> None:
    os.write(2, f"{' '.join(map(str, words))}\n".encode())


def names_in(text: str) -> str | list[str]:
    return text.split(",") if "," in text else text


def tokens_of(lease: Any) -> str:
    return ",".join(map(str, lease.tokens.values()))


def outcome(hold: Callable[[], bool]) -> str:
    """Returns how the call of the library ended."""
    try:
        return "done" if hold() else "busy"
    except NotAcquired as why:
        return f"recovering {why.recovery_end.timestamp()}" if why.recovery_end else "busy"
    except GivenUp:
        return "busy"
    except Lost as why:
        complain(why)
        return "lost"
    except OwnError:
        return "own"
    except Exception as error:
        complain(error, *getattr(error, "__notes__", ()))
        return f"error {getattr(error, 'sqlstate', None) or getattr(error, 'pgcode', None)}"
