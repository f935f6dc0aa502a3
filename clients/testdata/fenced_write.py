"""Makes one fenced write for pkg/client/fencedb's tests: DIALECT DATABASE NAME FENCE MODE."""

import os
import sqlite3
import sys

from coordd import fencedb

dialect, database, name, fence, mode = sys.argv[1:]
if dialect == "postgres":
    import psycopg2
    connection = psycopg2.connect(host="127.0.0.1", port=os.environ["FENCEDB_POSTGRES"],
                                  user="root", dbname=database)
elif dialect == "mysql":
    import pymysql
    connection = pymysql.connect(unix_socket=os.environ["FENCEDB_MYSQL"], user="root",
                                 database=database)
else:
    connection = sqlite3.connect(database)

try:
    with fencedb.FenceTable(dialect).transaction(connection, fencedb.Hold(name, int(fence), mode)):
        connection.cursor().execute(f"INSERT INTO log SELECT COUNT(*), '{mode} {fence}' FROM log")
    print("written")
except fencedb.StaleFence as error:
    print("stale", error.details["seen"])
finally:
    connection.close()
