# Creates a role and a database, and accepts connections from the server's own subnet. If your machines are elsewhere,
# replace samenet with their address range. client_connection_check_interval cancels the query of a job that was killed.
sudo -u postgres createuser --pwprompt reporter
sudo -u postgres createdb jobs
sudo -u postgres psql -d jobs -c 'CREATE EXTENSION lease'
sudo -u postgres psql -c "ALTER ROLE reporter SET client_connection_check_interval = '1s'"
sudo -u postgres psql -c "ALTER SYSTEM SET listen_addresses = '*'"
echo 'host jobs reporter samenet scram-sha-256' | sudo tee -a /etc/postgresql/15/main/pg_hba.conf
sudo systemctl restart postgresql
