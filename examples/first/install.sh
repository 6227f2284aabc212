version() { dpkg-query -Wf '${Version}' "$1"; }
sudo apt-get install g++ make scdoc libpq-dev="$(version libpq5)" postgresql-server-dev-15="$(version postgresql-15)"
make && sudo make install bindir=/usr/local/bin mandir=/usr/local/share/man
