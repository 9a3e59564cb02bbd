"""Runs random schedules of two and three READ COMMITTED sessions on crdb and on PostgreSQL.

Each step sends one statement to both servers, and then waits until every session has either
answered or is waiting for a lock by the server's own views. The same sessions must wait, the others
must give the same rows, tags and SQLSTATEs, and the tables must be equal at the end.

Of the differences that the manual lists, `Schedule.is_comparable` leaves out two. Three others end
a schedule and are counted: a wait for a row that is deleted and inserted again, the order of several
waiters, and a lock that only one server keeps.
"""

import collections
import dataclasses
import os
import random
import select
import time

import psycopg2
import psycopg2.extensions

SCHEMA = [
    "CREATE TABLE parent (id int PRIMARY KEY, code int UNIQUE, n int NOT NULL)",
    "CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES parent, n int NOT NULL)",
    """CREATE TABLE part (id int PRIMARY KEY, parent int REFERENCES parent
        ON DELETE CASCADE ON UPDATE CASCADE, n int NOT NULL)""",
    "CREATE TABLE tag (id int PRIMARY KEY, parent int REFERENCES parent (code), n int NOT NULL)",
    *(f"CREATE INDEX ON {table} (parent)" for table in ["child", "part", "tag"]),
]
CHILDREN = ["child", "part", "tag"]
TABLES = [*CHILDREN, "parent"]
ROWS = [
    "INSERT INTO parent VALUES (1, 1, 0), (2, 2, 0), (3, 3, 0)",
    "INSERT INTO child VALUES (1, 3, 0)",
    "INSERT INTO part VALUES (1, 2, 0)",
]
ORPHANS = " UNION ALL ".join(
    f"SELECT id FROM {table} WHERE parent NOT IN (SELECT {key} FROM parent)"
    for table, key in zip(CHILDREN, ["id", "id", "code"])
)
# Only on PostgreSQL, to tell a row that was replaced from one that was updated.
INSERT_LOG = [
    "CREATE TABLE inserted (name text, id int)",
    """CREATE FUNCTION log_insert() RETURNS trigger LANGUAGE plpgsql
        AS 'BEGIN INSERT INTO inserted VALUES (TG_TABLE_NAME, NEW.id); RETURN NULL; END'""",
    *(f"CREATE TRIGGER log AFTER INSERT ON {it} FOR EACH ROW EXECUTE FUNCTION log_insert()" for it in TABLES),
]
STRENGTHS = ["KEY SHARE", "SHARE", "NO KEY UPDATE", "UPDATE"]
WAITS = "waits"
NO_ROWS = ["SELECT 0", "UPDATE 0", "DELETE 0"]
TIMEOUT_SECONDS = 60


class Session:
    """A connection whose statement may stay unanswered."""

    def __init__(self, url, name, setup):
        self.connection = psycopg2.connect(url, application_name=name, async_=True)
        self.name, self.cursor, self.answer = name, None, None
        while (state := self.connection.poll()) != psycopg2.extensions.POLL_OK:
            both = [self.connection], []
            select.select(*(both if state == psycopg2.extensions.POLL_READ else both[::-1]), [])
        for sql in setup:
            self.rows(sql)

    def send(self, sql):
        self.cursor, self.answer = self.connection.cursor(), WAITS
        self.cursor.execute(sql)

    def is_busy(self):
        try:
            if self.answer == WAITS and self.connection.poll() == psycopg2.extensions.POLL_OK:
                rows = self.cursor.fetchall() if self.cursor.description else []
                self.answer = (self.cursor.statusmessage, rows)
        except psycopg2.Error as error:
            self.answer, self.error = (error.pgcode, None), error
        return self.answer == WAITS

    def finish(self):
        while self.is_busy():
            if not select.select([self.connection], [], [], TIMEOUT_SECONDS)[0]:
                raise SystemExit(f"session {self.name} does not answer")

    def rows(self, sql):
        self.send(sql)
        self.finish()
        if self.answer[1] is None:
            raise self.error
        return self.answer[1]


class Server:
    setup, schema = [], SCHEMA

    def __init__(self, urls):
        self.observer = Session(urls[0], "observer", self.setup)
        self.sessions = [Session(urls[n % len(urls)], f"s{n}", self.setup) for n in range(3)]
        for sql in self.schema:
            self.observer.rows(sql)

    def busy(self):
        return [session for session in self.sessions if session.is_busy()]

    def settle(self, expected=None):
        """Returns each session's answer once all that have none wait for a lock."""
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while busy := self.busy():
            if select.select([it.connection for it in busy], [], [], self.patience(busy, expected))[0]:
                continue
            if self.all_wait(busy, expected) and self.busy() == busy:
                break
            if time.monotonic() > deadline:
                raise SystemExit(f"{type(self).__name__} neither answers nor waits for a lock")
        return [session.answer for session in self.sessions]

    def roll_back(self):
        for session in self.busy():
            session.connection.cancel()
        for session in sorted(self.sessions, key=Session.is_busy):
            session.finish()
            session.rows("ROLLBACK")

    def reset(self):
        self.observer.rows("; ".join([*(f"DELETE FROM {table}" for table in TABLES), *ROWS]))

    def tables(self):
        return [self.observer.rows(f"SELECT * FROM {table} ORDER BY id") for table in TABLES]


class Postgres(Server):
    # A schedule ends before its deadlock is resolved, because the servers choose different victims.
    setup = ["SET deadlock_timeout = '1h'"]
    schema = SCHEMA + INSERT_LOG

    def keys(self):
        return set(self.observer.rows(" UNION ".join(f"SELECT '{it}', id FROM {it}" for it in TABLES)))

    def take_inserted(self):
        """Returns the keys of the rows whose INSERT has committed since the last call."""
        return set(self.observer.rows("DELETE FROM inserted RETURNING *"))

    def patience(self, busy, expected):
        return 0.005

    def blockers(self):
        return dict(self.observer.rows("SELECT pid, pg_blocking_pids(pid) FROM pg_stat_activity"))

    def all_wait(self, busy, expected):
        blockers = self.blockers()
        return all(blockers[session.connection.get_backend_pid()] for session in busy)

    def has_deadlock(self):
        blockers = self.blockers()
        stuck = {session.connection.get_backend_pid() for session in self.busy()}
        for _ in self.sessions:
            stuck = {pid for pid in stuck if stuck.intersection(blockers[pid])}
        return bool(stuck)


class Crdb(Server):
    setup = ["SET dialect = 'postgresql15'", "SET default_transaction_isolation = 'read committed'"]

    def patience(self, busy, expected):
        """Returns the seconds between polls, and the age from which a wait counts.

        A statement waits briefly before it restarts, and one that should answer gets longer.
        """
        return max(0.04 if due == WAITS else 1 for it, due in zip(self.sessions, expected) if it in busy)

    def transactions(self):
        sql = "SELECT id::text, application_name FROM crdb_internal.cluster_transactions"
        return dict(self.observer.rows(sql))

    def all_wait(self, busy, expected):
        """Ignores the locks of ended transactions."""
        waits = self.observer.rows(
            """SELECT waiting_txn_id::text, holding_txn_id::text, duration
            FROM crdb_internal.cluster_lock_waits"""
        )
        names = self.transactions()
        seconds = {names.get(it): age.total_seconds() for it, holder, age in waits if holder in names}
        return all(seconds.get(it.name, 0) >= self.patience([it], expected) for it in busy)

    def await_releases(self):
        """Waits until the locks of ended transactions are gone, which is after their COMMIT."""
        sql = "SELECT txn_id::text FROM crdb_internal.cluster_locks WHERE table_name IS NOT NULL"
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while {txn for (txn,) in self.observer.rows(sql)} - self.transactions().keys():
            if time.monotonic() > deadline:
                raise SystemExit("an ended transaction keeps its locks")


@dataclasses.dataclass
class Statement:
    """A statement, with the rows that it locks or changes, inserts, and references."""

    sql: str
    locks: set = dataclasses.field(default_factory=set)
    inserts: set = dataclasses.field(default_factory=set)
    references: set = dataclasses.field(default_factory=set)


def random_statement(rng, hot, fresh):
    """Makes a statement, mostly on the `hot` rows. `fresh` is a number that no key has had."""
    table, p = hot if rng.random() < 0.75 else (rng.choice(CHILDREN), rng.randint(1, 4))
    c = rng.choice([1, 1, 1, 2])
    parent, child = {("parent", p)}, {(table, c)}
    lock = f"FOR {rng.choice(STRENGTHS)}{rng.choice(['', '', '', ' NOWAIT', ' SKIP LOCKED'])}"
    every = {("parent", n) for n in range(1, 5)}
    add_parent = f"INSERT INTO parent VALUES ({p}, {p}, 0)"
    add_child = f"INSERT INTO {table} VALUES ({c}, {p}, 0)"
    add_fresh = f"INSERT INTO {table} VALUES ({fresh}, {p}, 0)"
    choices = [
        (8, Statement(add_fresh, references=parent)),
        (1, Statement(f"{add_fresh}, ({-fresh}, {p}, 0)", references=parent)),
        (1, Statement(add_child, inserts=child, references=parent)),
        (2, Statement(f"{add_child} ON CONFLICT (id) DO UPDATE SET parent = {p}", child, child, parent)),
        (2, Statement(f"UPDATE {table} SET parent = {p} WHERE id = {c}", child, references=parent)),
        (1, Statement(f"UPDATE {table} SET n = n + 1 WHERE id = {c} RETURNING *", child)),
        (2, Statement(f"DELETE FROM {table} WHERE id = {c}", child)),
        (5, Statement(f"UPDATE parent SET n = n + 1 WHERE id = {p} RETURNING *", parent)),
        (1, Statement(f"UPDATE parent SET n = n + 1 WHERE code = {p} RETURNING *", parent)),
        (1, Statement(f"UPDATE parent SET id = id, code = code, n = 7 WHERE id = {p}", parent)),
        (1, Statement(f"UPDATE parent SET id = {fresh} WHERE id = {p}", parent)),
        (1, Statement(f"UPDATE parent SET code = {fresh} WHERE id = {p}", parent)),
        (3, Statement(f"DELETE FROM parent WHERE id = {p} RETURNING *", parent)),
        (1, Statement(add_parent, inserts=parent)),
        (1, Statement(f"{add_parent} ON CONFLICT DO NOTHING", inserts=parent)),
        (2, Statement(f"{add_parent} ON CONFLICT (id) DO UPDATE SET n = parent.n + 1", parent, parent)),
        (8, Statement(f"SELECT * FROM parent WHERE id = {p} {lock}", parent)),
        (1, Statement(f"SELECT * FROM parent WHERE code = {p} {lock}", parent)),
        (1, Statement(f"SELECT * FROM parent ORDER BY id FOR {rng.choice(STRENGTHS)} SKIP LOCKED", every)),
        (1, Statement(f"SELECT * FROM {rng.choice(TABLES)} ORDER BY id")),
    ]
    weights, statements = zip(*choices)
    return rng.choices(statements, weights)[0]


class Ended(Exception):
    """The reason for which a schedule ends early."""


class Schedule:
    def __init__(self, seed, postgres, crdb, counts):
        self.seed, self.rng, self.log = seed, random.Random(seed), []
        self.postgres, self.crdb, self.counts = postgres, crdb, counts
        sessions = range(self.rng.choice([2, 3]))
        self.hot = self.rng.choice(CHILDREN), self.rng.randint(1, 3)
        # For each session, the statements of its open transaction, or None.
        self.open = dict.fromkeys(sessions)
        # For each session with a savepoint, the number of statements before it.
        self.savepoints, self.waiting, self.failed = {}, set(), []
        # PostgreSQL keeps the lock of a row that no longer matches after a wait, and crdb the
        # strength of an older lock after ROLLBACK TO. These sessions may have such a lock.
        self.lock_keepers = set()

    def require(self, condition, problem):
        if not condition:
            raise SystemExit("\n".join([f"schedule {self.seed}", *self.log, problem]))

    def is_comparable(self, session, statement):
        """Whether a statement avoids the two cases in which only crdb waits."""
        others = [it for n, log in self.open.items() if n != session for it in log or []]
        locked = set().union(*(it.locks for it in others))
        inserted = set().union(*(it.inserts for it in others))
        # A lock on a row that is not committed yet, and the insert of a key whose row is locked.
        return not (
            (statement.locks - statement.inserts) & inserted
            or (statement.inserts - statement.locks) & locked
        )

    def step(self, session, sql):
        self.log.append(f"s{session}: {sql}")
        active = self.waiting | {session}
        expected, replaced = self.run_on_postgres(session, sql)
        if expected.count(WAITS) > 1 and self.postgres.has_deadlock():
            raise Ended("deadlocks in PostgreSQL")
        if "NOWAIT" in sql or "SKIP LOCKED" in sql:
            self.crdb.await_releases()
        self.crdb.sessions[session].send(sql)
        found = self.crdb.settle(expected)
        self.counts["statements"] += 1
        self.counts["statements that wait"] += expected[session] == WAITS
        differing = {n for n in active if expected[n] != found[n]}
        if differing and all(self.found_new_row(n, replaced, expected[n], found[n]) for n in differing):
            raise Ended("waits for a row that is deleted and inserted again")
        if differing and self.has_queue(session, sql):
            raise Ended("other orders of waiters")
        if differing and self.lock_keepers:
            raise Ended("locks that only one server keeps")
        self.lock_keepers |= {n for n in self.waiting if found[n][0] in NO_ROWS}
        if sql == "ROLLBACK TO s" and self.savepoints[session]:
            self.lock_keepers.add(session)
        if sql in ("COMMIT", "ROLLBACK"):
            self.lock_keepers.discard(session)
        for n in sorted(active):
            self.require(expected[n] == found[n], f"s{n}: PostgreSQL {expected[n]}, crdb {found[n]}")
            self.log.append(f"    s{n} -> {found[n]}")
            if found[n] != WAITS and found[n][1] is None:
                self.counts[f"errors {found[n][0]}"] += 1
                self.failed.append(n)
        self.waiting = {n for n in active if found[n] == WAITS}

    def run_on_postgres(self, session, sql):
        """Returns the answers, and the rows that a COMMIT with waiters has replaced by new ones."""
        keys = set()
        if sql == "COMMIT" and self.waiting:
            self.postgres.take_inserted()
            keys = self.postgres.keys()
        self.postgres.sessions[session].send(sql)
        answers = self.postgres.settle()
        return answers, keys and keys & self.postgres.take_inserted()

    def found_new_row(self, session, replaced, expected, found):
        """Whether a waiter went on with one of the `replaced` rows, which PostgreSQL reports as gone."""
        if session not in self.waiting:
            return False
        statement = self.open[session][-1]
        succeeded = found != WAITS and found[1] is not None
        if expected[0] == "23503":
            return bool(statement.references & replaced) and succeeded
        # With the new row, the statement may violate a foreign key or wait for a third transaction.
        has_third = sum(log is not None for log in self.open.values()) > 1
        went_on = succeeded or found[0] == "23503" or (found == WAITS and has_third)
        return expected[0] in NO_ROWS and bool(statement.locks & replaced) and went_on

    def has_queue(self, session, sql):
        """Whether two statements may be asking for locks at once."""
        ends = sql.startswith(("COMMIT", "ROLLBACK"))
        return len(self.waiting) + (not ends) >= 2

    def end(self, session, sql):
        self.open[session] = None
        self.savepoints.pop(session, None)
        self.step(session, sql)

    def advance(self, session, fresh):
        draw = self.rng.random()
        if self.open[session] is None:
            self.open[session] = []
            self.step(session, "BEGIN")
        elif draw < 0.2:
            return self.end(session, "COMMIT" if draw < 0.16 else "ROLLBACK")
        elif draw < 0.24 and session in self.savepoints:
            return self.step(session, "ROLLBACK TO s")
        elif draw < 0.28:
            self.savepoints[session] = len(self.open[session])
            return self.step(session, "SAVEPOINT s")
        statement = random_statement(self.rng, self.hot, fresh)
        if self.is_comparable(session, statement):
            # PostgreSQL checks an unchanged foreign key when a transaction writes a row again.
            rewritten = {row for it in self.open[session] for row in it.locks | it.inserts}
            if any(table in CHILDREN for table, _ in statement.locks & rewritten):
                self.lock_keepers.add(session)
            self.open[session].append(statement)
            self.step(session, statement.sql)

    def recover(self):
        while self.failed:
            session = self.failed.pop()
            if session in self.savepoints:
                self.step(session, "ROLLBACK TO s")
            else:
                self.end(session, "ROLLBACK")

    def run(self):
        for server in self.postgres, self.crdb:
            server.reset()
        try:
            for fresh in range(10, 10 + self.rng.randint(6, 20)):
                self.advance(self.rng.choice(sorted(self.open.keys() - self.waiting)), fresh)
                self.recover()
            while left := [n for n, log in self.open.items() if log is not None]:
                self.end(self.rng.choice([n for n in left if n not in self.waiting]), "COMMIT")
                self.recover()
            expected, found = self.postgres.tables(), self.crdb.tables()
            self.require(expected == found, f"PostgreSQL has {expected}, crdb {found}")
            self.counts["complete schedules"] += 1
        except Ended as reason:
            self.counts[str(reason)] += 1
        finally:
            for server in self.postgres, self.crdb:
                server.roll_back()
        self.require(not self.crdb.observer.rows(ORPHANS), "a foreign key is violated")


def main():
    seed = int(os.environ["SEED"])
    print(f"seed {seed}")
    postgres = Postgres([f"postgresql://postgres@{os.environ['REFERENCE_ADDRESS']}/postgres"])
    crdb = Crdb([f"postgresql://root@{it}/defaultdb" for it in os.environ["ALL_ADDRESSES"].split(",")])
    counts = collections.Counter()
    for number in range(int(os.environ["COUNT"])):
        Schedule(seed + number, postgres, crdb, counts).run()
    print(dict(sorted(counts.items())))


if __name__ == "__main__":
    main()
