"""Copies of the throw-away server, and poolers. Each has only a socket in its folder."""

import os
import shutil
import signal
import subprocess
import tempfile
from contextlib import closing
from pathlib import Path

import psycopg

from helpers import until

ORIGIN = os.environ["LEASE_SOCKET_DIR"]
USER = os.stat(ORIGIN).st_uid if os.getuid() == 0 else None  # PostgreSQL and PgBouncer refuse root.


def run(*command):
    subprocess.run(command, user=USER, cwd="/", check=True, stdout=subprocess.DEVNULL)


class Standby:
    """A running standby of the server with that socket folder."""

    def __init__(self, primary=ORIGIN, failover_grace=30):
        self.host = tempfile.mkdtemp(dir=Path(ORIGIN).parent)
        shutil.chown(self.host, os.stat(ORIGIN).st_uid)
        self.dsn = f"host={self.host}"
        self._data = Path(self.host, "data")
        run("pg_basebackup", "-h", primary, "-D", self._data, "-RN", "-c", "fast")
        with open(self._data / "postgresql.conf", "a") as settings:
            settings.write(f"listen_addresses = ''\nunix_socket_directories = '{self.host}'\n")
            settings.write(f"fsync = off\nlease.failover_grace = {failover_grace}\n")
        self._control("start")

    def promote(self):
        self._control("promote")

    def demote(self):
        self._control("stop")
        run("touch", self._data / "standby.signal")
        (self._data / "postgresql.auto.conf").write_text("")  # This names the former primary.
        self._control("start")

    def sql(self, statement):
        with closing(psycopg.connect(self.dsn, autocommit=True)) as db:
            return db.execute(statement).fetchone()[0]

    def close(self):
        self._control("stop", "-m", "immediate")
        shutil.rmtree(self.host)

    def _control(self, *action):
        run("pg_ctl", "-D", self._data, "-l", f"{self.host}/log", "-w", *action)


class PgBouncer:
    """A running PgBouncer in transaction mode, with that many connections to the server."""

    def __init__(self, pool_size):
        self.host, port = tempfile.mkdtemp(dir=Path(ORIGIN).parent), os.environ["PGPORT"]
        shutil.chown(self.host, os.stat(ORIGIN).st_uid)
        self.dsn = f"host={self.host}"
        file = Path(self.host, "settings")
        file.write_text(
            f"[databases]\njobs = host={ORIGIN} port={port} user=postgres pool_size={pool_size}\n"
            f"[pgbouncer]\nunix_socket_dir = {self.host}\nlisten_port = {port}\n"
            "auth_type = any\npool_mode = transaction\n"
        )
        self._process = subprocess.Popen(["/usr/sbin/pgbouncer", "-q", file], user=USER, cwd="/")
        until(lambda: psycopg.pq.PGconn.ping(self.dsn.encode()) == psycopg.pq.Ping.OK)

    def close(self):
        self._process.terminate()
        self._process.wait()
        shutil.rmtree(self.host)


class Pgpool:
    """A running Pgpool that balances reads between the servers with those socket folders."""

    def __init__(self, *backends):
        self.host, port = tempfile.mkdtemp(), os.environ["PGPORT"]
        settings = {
            "listen_addresses": "",
            "pcp_listen_addresses": "",
            "pool_passwd": "",
            "port": port,
            "socket_dir": self.host,
            "pcp_socket_dir": self.host,
            "logdir": self.host,
            "pid_file_name": f"{self.host}/pid",
            "sr_check_user": "postgres",
            "connection_cache": "off",
        }
        for number, host in enumerate(backends):
            backend = {"hostname": host, "port": port, "weight": 1}
            settings |= {f"backend_{key}{number}": value for key, value in backend.items()}
        file = Path(self.host, "settings")
        file.write_text("".join(f"{key} = '{value}'\n" for key, value in settings.items()))
        command = ["/usr/sbin/pgpool", "-n", "-f", file, "-F", os.devnull]
        self._process = subprocess.Popen(command, stderr=subprocess.DEVNULL)
        until(lambda: psycopg.pq.PGconn.ping(f"host={self.host}".encode()) == psycopg.pq.Ping.OK)

    def close(self):
        self._process.send_signal(signal.SIGINT)
        self._process.wait()
        shutil.rmtree(self.host)
