"""bank.py check|run ENGINE PATH [SEED]: bank transfers in a database. ENGINE is duckdb, or a journal mode of SQLite.

Both commands first print the number of transfers, or what is wrong. `run` then transfers for ever, and prints each new number."""
import importlib
import random
import sys
import time
from typing import Any

ACCOUNTS = 200


def connect(engine: str, path: str) -> Any:
    if engine == "duckdb":
        return importlib.import_module("duckdb").connect(path, config={
            "threads": 1, "checkpoint_threshold": "8KB", "default_block_size": 16384, "autoinstall_known_extensions": False})
    c = importlib.import_module("sqlite3").connect(path, isolation_level=None)
    c.executescript(f"pragma journal_mode={engine}; pragma wal_autocheckpoint=20; pragma cache_size=2")
    return c


def create(c: Any) -> None:
    c.execute("begin")
    c.execute("create table account(i integer primary key, balance integer, pad text)")
    c.execute("create table transfer(n integer primary key, payer integer, payee integer, pad text)")
    c.execute("insert into account values " + ",".join(f"({i}, 0, '{i:0300}')" for i in range(ACCOUNTS)))
    c.execute("commit")


def audit(c: Any, engine: str) -> int:
    """Each balance must be what the transfers add up to."""
    if engine != "duckdb" and (found := c.execute("pragma integrity_check").fetchone()[0]) != "ok":
        raise ValueError(found)
    transfers = c.execute("select n, payer, payee from transfer order by n").fetchall()
    balances = dict.fromkeys(range(ACCOUNTS), 0)
    for _, payer, payee in transfers:
        balances[payer] -= 1
        balances[payee] += 1
    if [row[0] for row in transfers] != list(range(len(transfers))):
        raise ValueError("transfers are missing")
    if dict(c.execute("select i, balance from account").fetchall()) != balances:
        raise ValueError("the balances are wrong")
    return len(transfers)


def transfer(c: Any, number: int, rng: random.Random) -> None:
    payer, payee = rng.sample(range(ACCOUNTS), 2)
    c.execute("begin")
    c.execute(f"update account set balance = balance - 1 where i = {payer}")
    c.execute(f"insert into transfer values ({number}, {payer}, {payee}, '{number:0200}')")
    time.sleep(0.01)
    c.execute(f"update account set balance = balance + 1 where i = {payee}")
    c.execute("commit")


def main(command: str, engine: str, path: str, seed: str = "1") -> None:
    rng = random.Random(seed)
    try:
        c = connect(engine, path)
        if command == "run" and not c.execute("select name from sqlite_master").fetchall():
            create(c)
        count = audit(c, engine)
    except Exception as e:
        print(repr(e), flush=True)
        return
    print(count, flush=True)
    while command == "run":
        transfer(c, count, rng)
        count += 1
        print(count, flush=True)
        if rng.random() < 0.05:
            c.close()
            c = connect(engine, path)


if __name__ == "__main__":
    main(*sys.argv[1:])
