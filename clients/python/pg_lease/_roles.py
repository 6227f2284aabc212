"""Tells whether the server has refused a lease because the library's login has another role now.

Invariant: the question is asked only after a refusal, and its failure changes no outcome.
"""

import json
from contextlib import suppress

from ._clock import clock
from ._db.session import Session
from ._db.statements import OTHER_ROLES
from ._errors import ONE_ROLE
from ._tenure import Tenure


def changes_of_role(session: Session, refused: list[Tenure]) -> dict[Tenure, str]:
    """Returns the reason for the loss of each tenure that belongs to another role."""
    tokens = {name: token for tenure in refused for name, token in tenure.tokens.items()}
    roles = {}
    if tokens:
        arguments = {"name": list(tokens), "token": list(tokens.values())}
        until, timeout = (
            clock() + refused[0].timing.attempt_timeout,
            refused[0].timing.stall_timeout,
        )
        with suppress(Exception):
            roles = json.loads(
                session.query_or_cancel(OTHER_ROLES, arguments, until, timeout) or "{}"
            )
    return {
        tenure: f'it belongs to role "{roles[name]}", but the login has changed: {ONE_ROLE}'
        for tenure in refused
        for name in map(str, tenure.names)
        if name in roles
    }
