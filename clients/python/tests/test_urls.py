"""SQLAlchemy reads a URL that names a driver, and libpq any other. They differ about a plus."""

import pytest
import sqlalchemy

from helpers import nothing, program, sql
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
        "secret@/jobs?password=a%2Bb",
        "secret:a+b@/jobs?options=-c%20timezone%3DUTC%2B3",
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


@pytest.mark.parametrize(
    "dialect, password", [("postgresql", "a+b"), ("postgresql+psycopg", "a b")]
)
def test_plus_in_the_query_means_what_it_means_to_the_urls_reader(dialect, password, set_password):
    set_password(password)
    assert logs_in(f"{dialect}://secret@/jobs?password=a+b")


def test_only_a_url_of_sqlalchemy_needs_sqlalchemy():
    result = program("""
        import sys
        sys.modules["sqlalchemy"] = None
        from pg_lease import Leases
        assert Leases("postgresql:///jobs").run("k", id) and Leases("dbname=jobs").run("k", id)
        try:
            Leases("postgresql+psycopg:///jobs")
        except ImportError as error:
            print(error)
    """)
    assert "install SQLAlchemy, or begin the URL with postgresql://" in result.stdout
