sudo -u postgres psql -d template1 -c 'CREATE EXTENSION lease'
