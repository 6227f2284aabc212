"""A plus in a URL: libpq keeps it, whereas SQLAlchemy writes one for a space."""

import pytest
import sqlalchemy

from helpers import nothing, sql
from pg_lease import Leases

DIALECTS = ["postgresql", "postgresql+psycopg"]


@pytest.fixture
def set_password(db):
    yield lambda password: db.execute(f"ALTER ROLE secret PASSWORD '{password}'")
    db.execute("ALTER ROLE secret PASSWORD 'right'")


def logs_in(url):
    with Leases(url) as leases:
        return leases.run("k", nothing) and sql("SELECT role FROM leases") == "secret"


@pytest.mark.parametrize("dialect", DIALECTS)
@pytest.mark.parametrize(
    "rest",
    [
        "secret:a+b@/jobs",
        "secret:a%2Bb@/jobs",
        "secret@/jobs?password=a+b",
        "secret@/jobs?password=a%2Bb",
        "secret:a+b@/jobs?options=-c%20timezone%3DUTC+3",
        "secret:a+b@/jobs?options=-ctimezone%3DEtc/GMT+3",
    ],
)
def test_plus_in_the_text_of_a_url_stays(dialect, rest, set_password):
    set_password("a+b")
    assert logs_in(f"{dialect}://{rest}")


@pytest.mark.parametrize("password", ["a b", "a+b", "a+b c?d@e%20"])
def test_url_object_keeps_each_character(password, set_password):
    set_password(password)
    url = sqlalchemy.URL.create("postgresql", "secret", database="jobs")
    assert logs_in(url.set(password=password))
    assert logs_in(url.set(query={"password": password}))


@pytest.mark.parametrize("dialect", DIALECTS)
@pytest.mark.parametrize("name", ["my+passwords", "my passwords"])
def test_plus_in_a_path_finds_the_file_that_exists(dialect, name, tmp_path):
    (tmp_path / name).touch(0o600)
    (tmp_path / name).write_text("*:*:*:secret:right\n")
    assert logs_in(f"{dialect}://secret@/jobs?passfile={tmp_path}/my+passwords")
