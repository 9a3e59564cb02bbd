"""psycopg with its pool, or with a connection for each request. main.rs describes the protocol."""

import logging
import os
import sys
from concurrent.futures import ThreadPoolExecutor

import psycopg
from psycopg_pool import ConnectionPool

kind, address, size, statement = sys.argv[1:]
url = f"postgresql://root@{address}/defaultdb?sslmode=disable&connect_timeout=10"
logging.disable(logging.WARNING)
pool = None
if kind == "Psycopg":
    pool = ConnectionPool(url, min_size=int(size), kwargs={"autocommit": True}, open=True)
    pool.wait()


def run(request):
    outcome = "ok"
    try:
        with pool.connection() if pool else psycopg.connect(url, autocommit=True) as connection:
            connection.execute(statement)
    except psycopg.Error as error:
        outcome = error.sqlstate or str(error).partition("\n")[0]
    # One write, so that the lines of threads do not mix.
    os.write(1, f"{request} {outcome}\n".encode())


print("ready", flush=True)
with ThreadPoolExecutor(int(size)) as threads:
    for line in sys.stdin:
        threads.submit(run, line.strip())
