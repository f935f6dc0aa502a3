"""Imports orders under a lock; SQLite rejects a write with a stale fencing token."""
import sqlite3
import coordd

INSERT = """INSERT INTO orders SELECT :number, :item, :fence
             WHERE NOT EXISTS (SELECT * FROM orders WHERE fence > :fence)"""

db = sqlite3.connect("shop.db")
db.execute("CREATE TABLE IF NOT EXISTS orders (number INTEGER PRIMARY KEY, item TEXT, fence INTEGER)")

with coordd.connect_from_env() as c:
    numbers = c.sequence("orders")
    try:
        with c.try_lock("import") as lock:  # c.lock("import", wait=60) waits in the queue
            print("importing with fence", lock.fence)
            for item in ["tea", "a cup"]:
                order = {"number": numbers.next(), "item": item, "fence": lock.fence}
                lock.check()  # raises LockLost before another client can acquire the lock
                with db:
                    if db.execute(INSERT, order).rowcount == 0:
                        raise SystemExit("stale fence: a newer holder has written")
                print("order", order["number"], "is", item)
    except coordd.Locked as err:
        print("locked by", err.holder)
