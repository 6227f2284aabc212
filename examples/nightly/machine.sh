(umask 077; echo 'db.example.org:5432:jobs:reporter:PASSWORD' >>~/.pgpass)
PGHOST=db.example.org PGDATABASE=jobs leasectl run try -- hostname
