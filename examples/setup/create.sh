sudo -u postgres psql -d jobs -c 'CREATE EXTENSION lease'
