sudo apt-get install postgresql-15; test -e /etc/postgresql/15/main || sudo pg_createcluster 15 main --start
