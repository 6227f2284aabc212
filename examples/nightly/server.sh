sudo -u postgres createuser --pwprompt reporter
sudo -u postgres createdb jobs
sudo -u postgres psql -d jobs -c 'CREATE EXTENSION lease'
sudo -u postgres psql -c "ALTER ROLE reporter SET client_connection_check_interval = '1s'"
sudo -u postgres psql -c "ALTER SYSTEM SET listen_addresses = '*'"
echo 'host jobs reporter samenet scram-sha-256' | sudo tee -a /etc/postgresql/15/main/pg_hba.conf
sudo systemctl restart postgresql
