"""Connects to the database that the variables of libpq name."""

import os

from alembic import context
from sqlalchemy import create_engine

level = "READ COMMITTED" if os.environ["IN_TRANSACTION"] == "true" else "AUTOCOMMIT"
with create_engine("postgresql+psycopg2://", isolation_level=level).connect() as connection:
    context.configure(connection=connection)
    with context.begin_transaction():
        context.run_migrations()
