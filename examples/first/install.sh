sudo apt-get install g++ make libpq-dev postgresql-15 postgresql-server-dev-15 scdoc
make
sudo make install bindir=/usr/local/bin mandir=/usr/local/share/man
test -e /etc/postgresql/15/main || sudo pg_createcluster 15 main --start
