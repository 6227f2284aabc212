sudo apt-get install g++ make libpq-dev postgresql-15 postgresql-server-dev-15 scdoc   # on Debian 12
make
sudo make install bindir=/usr/local/bin mandir=/usr/local/share/man
sudo -u postgres psql   # opens a superuser session for the example below
