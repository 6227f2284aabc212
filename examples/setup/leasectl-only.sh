sudo apt-get install g++ make libpq-dev scdoc
make leasectl
sudo make install-leasectl bindir=/usr/local/bin mandir=/usr/local/share/man completionsdir=/usr/share/bash-completion/completions
