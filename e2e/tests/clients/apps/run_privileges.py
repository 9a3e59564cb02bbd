"""Runs random statements of several users on crdb and on PostgreSQL, in which they change roles,
grants, owners, views, policies and search paths, and read and write.

Each statement must be allowed on both or on neither, and return the same rows. Each user's session
is on another node than the next one's, so every change of rights must hold on all nodes at once.
"""

import collections
import os
import random
import re

import psycopg2

SCHEMAS = ["public", "s1", "s2"]
TABLES = ["t0", "t1"]
# Those with a b are security barriers. A view reads only tables and earlier views.
VIEWS = ["v0", "b1", "v2", "b3"]
COLUMNS = ["k", "who", "v"]
STATEMENTS_PER_WORLD = 400
# The statements that only PostgreSQL refuses, by their start and its message. crdb revokes a cycle
# with the grant that it rests on, and only warns about a REVOKE that removes nothing.
DIFFERENCES = {
    "cyclic grant option": ("GRANT", "back to your own grantor"),
    "REVOKE without rights on columns": (r"REVOKE [A-Z, ]+ ON", "permission denied for column"),
}
# The grants on columns that outlive their grantor's option on the table. crdb revokes them with it,
# so a world ends once PostgreSQL has one.
ORPHANED_GRANTS = """SELECT FROM pg_attribute, aclexplode(attacl) WHERE attacl IS NOT NULL
    AND NOT has_column_privilege(grantor, attrelid, attnum, privilege_type || ' WITH GRANT OPTION')"""
MEMBERSHIP = re.compile(r"(GRANT|REVOKE) (?!.* ON ).*")
# A session whose SET ROLE has outlived its membership. crdb refuses its statements, so a world ends
# once PostgreSQL has one.
REVOKED_ROLE = "SELECT WHERE NOT pg_has_role(session_user, current_user, 'MEMBER')"
REVOKE = re.compile(
    r"REVOKE (?P<option>GRANT OPTION FOR )?(?P<privileges>[A-Z, ]+?)(?: \((?P<columns>.*)\))? "
    r"ON (?:SCHEMA )?(?P<name>\S+) FROM (?P<grantee>\w+)"
)
# The grants that a REVOKE names and that one of its author's roles made. PostgreSQL acts for one
# of these roles and crdb for all, so a world ends once PostgreSQL keeps such a grant.
KEPT_GRANTS = """SELECT FROM (
        SELECT relacl, NULL FROM pg_class WHERE oid = to_regclass(%(name)s)
        UNION ALL SELECT attacl, attname FROM pg_attribute WHERE attrelid = to_regclass(%(name)s)
        UNION ALL SELECT nspacl, NULL FROM pg_namespace WHERE nspname = %(name)s
    ) objects (acl, name), aclexplode(nullif(acl, '{}'))
    WHERE pg_has_role(grantor, 'USAGE') AND grantee = coalesce(to_regrole(%(grantee)s)::oid, 0)
    AND %(privileges)s ~ ('ALL|' || privilege_type) AND (%(option)s IS NULL OR is_grantable)
    AND (%(columns)s IS NULL OR %(columns)s ~ name)"""


class Generator:
    """Draws the statements of one world, whose roles have names of their own."""

    def __init__(self, rng, world):
        self.rng = rng
        self.users = [f"{name}{world}" for name in "abc"]
        self.groups = [f"{name}{world}" for name in "gh"]
        self.roles = self.users + self.groups

    def pick(self, *choices):
        return self.rng.choice(choices)

    def some(self, items):
        return ", ".join(self.rng.sample(items, self.rng.randint(1, 2)))

    def name(self, names):
        return self.pick("", "", "public.", "s1.", "s2.") + self.rng.choice(names)

    def role(self):
        return self.rng.choice(self.roles)

    def grantee(self):
        return self.rng.choice(self.roles + ["public"])

    def key(self):
        return self.rng.randrange(8)

    def setup(self):
        yield from (f"CREATE USER {user}" for user in self.users)
        yield from (f"CREATE ROLE {group}" for group in self.groups)
        yield f"CREATE SCHEMA s1 AUTHORIZATION {self.users[0]}; CREATE SCHEMA s2 AUTHORIZATION {self.groups[0]}"
        yield "GRANT USAGE, CREATE ON SCHEMA public, s1, s2 TO public"
        for table in (f"{schema}.{name}" for schema in SCHEMAS for name in TABLES):
            yield f"CREATE TABLE {table} (k bigint PRIMARY KEY, who text, v bigint DEFAULT 1)"
            rows = ", ".join(f"({k}, '{self.role()}', {self.key()})" for k in range(6))
            yield f"INSERT INTO {table} VALUES {rows}; ALTER TABLE {table} OWNER TO {self.role()}"
            yield f"GRANT {self.pick('ALL', 'SELECT', 'SELECT, UPDATE')} ON {table} TO {self.grantee()}"

    def condition(self):
        return self.pick("who = current_user", f"k < {self.key()}", f"v <> {self.key()}", "k % 2 = 0", "true")

    def grant(self):
        privileges = self.pick(
            "ALL",
            self.some(["SELECT", "INSERT", "UPDATE", "DELETE", "TRUNCATE"]),
            f"{self.pick('SELECT', 'SELECT', 'INSERT', 'UPDATE')} ({self.some(COLUMNS)})",
        )
        what = self.pick(*[f"{privileges} ON {self.name(TABLES + VIEWS)}"] * 6,
                         f"{self.pick('USAGE', 'CREATE')} ON SCHEMA {self.pick('s1', 's2')}")
        return self.pick(
            f"GRANT {what} TO {self.grantee()}",
            f"GRANT {what} TO {self.grantee()}",
            f"GRANT {what} TO {self.role()} WITH GRANT OPTION",
            f"REVOKE {self.pick('', '', 'GRANT OPTION FOR ')}{what} FROM {self.grantee()} CASCADE",
        )

    def membership(self):
        # PostgreSQL ignores pg_write_all_data in a statement for which the user holds another write privilege.
        group = self.pick(*self.groups * 3, "pg_read_all_data")
        return self.pick(
            f"GRANT {group} TO {self.role()}{self.pick('', ' WITH ADMIN OPTION')}",
            f"REVOKE {group} FROM {self.role()}",
            f"ALTER ROLE {self.role()} {self.pick('BYPASSRLS', 'NOBYPASSRLS', 'NOBYPASSRLS')}",
        )

    def view(self):
        at = self.rng.randrange(len(VIEWS))
        view = self.name([VIEWS[at]])
        options = f"security_barrier = {VIEWS[at][0] == 'b'}, security_invoker = {self.pick(True, False, False)}"
        query = f"SELECT k, who, v FROM {self.name(TABLES + VIEWS[:at])} WHERE {self.condition()}"
        return self.pick(
            *[f"CREATE OR REPLACE VIEW {view} WITH ({options}) AS {query}"] * 5,
            f"ALTER VIEW {view} OWNER TO {self.role()}",
            f"DROP VIEW {view} CASCADE",
        )

    def policy(self):
        table, name = self.name(TABLES), self.pick("p0", "p1", "p2")
        command = self.pick("ALL", "ALL", "SELECT", "INSERT", "UPDATE", "DELETE")
        using = "" if command == "INSERT" else f"USING ({self.condition()})"
        checks = command == "INSERT" or command in ("ALL", "UPDATE") and self.pick(True, False)
        check = f"WITH CHECK ({self.condition()})" if checks else ""
        kind = self.pick("PERMISSIVE", "PERMISSIVE", "PERMISSIVE", "RESTRICTIVE")
        to = self.pick("public", self.role())
        return self.pick(
            *[f"CREATE POLICY {name} ON {table} AS {kind} FOR {command} TO {to} {using} {check}"] * 4,
            f"DROP POLICY {name} ON {table}",
            f"ALTER POLICY {name} ON {table} TO {self.grantee()}",
            f"ALTER TABLE {table} {self.pick('ENABLE', 'ENABLE', 'DISABLE', 'FORCE', 'NO FORCE')} ROW LEVEL SECURITY",
            f"ALTER TABLE {table} ENABLE ROW LEVEL SECURITY",
            f"ALTER TABLE {table} OWNER TO {self.role()}",
        )

    def setting(self):
        path = ", ".join(self.rng.sample(SCHEMAS, self.rng.randint(1, 3)))
        return self.pick(f"SET search_path = {path}", f"SET ROLE {self.role()}", "RESET ROLE", "RESET ROLE")

    def read(self):
        relation, other, column = self.name(TABLES + VIEWS), self.name(TABLES + VIEWS), self.pick(*COLUMNS)
        guarded = self.name(TABLES + [view for view in VIEWS if view[0] == "b"])
        return self.pick(
            f"SELECT * FROM {relation}",
            f"SELECT {column} FROM {relation} WHERE k = {self.key()}",
            f"SELECT count(*) FROM {relation}",
            f"SELECT max({column}) FROM {relation} WHERE v > {self.key()}",
            f"SELECT x.k, y.{column} FROM {relation} x LEFT JOIN {other} y USING (k)",
            f"SELECT k FROM {relation} x WHERE EXISTS (SELECT FROM {other} y WHERE y.v = x.k)",
            # This fails if and only if the condition sees the row.
            f"SELECT k FROM {guarded} WHERE 8 / (k - {self.key()}) <> 0",
            f"SELECT k FROM {self.name(TABLES)} FOR UPDATE",
            # PostgreSQL alone needs USAGE on the schema of a qualified name here.
            f"SELECT has_table_privilege('{self.role()}', '{self.pick(*TABLES)}', '{self.pick('SELECT', 'UPDATE')}')",
            f"SELECT has_column_privilege('{self.pick(*TABLES)}', '{column}', '{self.pick('SELECT', 'INSERT')}')",
        )

    def write(self):
        table, where = self.name(TABLES), self.pick("", f" WHERE k = {self.key()}", f" WHERE v > {self.key()}")
        returning = self.pick("", "", " RETURNING 1", f" RETURNING {self.pick(*COLUMNS)}")
        insert = self.pick(
            f"INSERT INTO {table} VALUES ({self.key()}, '{self.role()}', {self.key()})",
            f"INSERT INTO {table} (k) VALUES ({self.key()})",
        )
        conflict = self.pick("DO NOTHING", "(k) DO UPDATE SET v = 3", "(k) DO UPDATE SET v = excluded.v")
        change = self.pick(f"v = {self.key()}", "v = (v + 1) % 8", f"who = '{self.role()}'")
        return self.pick(
            f"{insert}{returning}",
            f"{insert} ON CONFLICT {conflict}{returning}",
            f"UPDATE {table} SET {change}{where}{returning}",
            f"UPDATE {table} x SET v = 2 FROM {self.name(TABLES + VIEWS)} y WHERE y.k = x.k",
            f"DELETE FROM {table} WHERE k = {self.key()}{returning}",
        )

    def statement(self):
        """Returns a statement with its user, which is None for the admin."""
        kinds = [self.grant, self.membership, self.view, self.policy, self.setting, self.read, self.write]
        (kind,) = self.rng.choices(kinds, [5, 1, 3, 4, 1, 12, 7])
        is_admin = self.rng.random() < (0.1 if kind in (self.read, self.write) else 0.4)
        return None if is_admin and kind != self.setting else self.rng.choice(self.users), kind()


def connect(user, address, database):
    connection = psycopg2.connect(f"postgresql://{user}@{address}/{database}")
    connection.autocommit = True
    return connection


def outcome(connection, sql):
    """Returns the SQLSTATE and message of a failure, or else the count and rows."""
    try:
        with connection.cursor() as cursor:
            cursor.execute(sql)
            return None, (cursor.rowcount, sorted(cursor.fetchall(), key=repr) if cursor.description else [])
    except psycopg2.Error as error:
        return error.pgcode, str(error)


def has_rows(connection, query, parameters=None):
    with connection.cursor() as cursor:
        cursor.execute(query, parameters)
        return cursor.rowcount > 0


def joins_unreadable_view(reference, sql):
    """Whether the statement joins a view that PostgreSQL refuses to read by itself."""
    views = re.findall(r"(\S*[bv]\d) [xy] ", sql)
    return any(outcome(reference, f"SELECT count(*) FROM {view}")[0] == "42501" for view in views)


def difference_after(sessions, user, sql):
    """Names the deliberate difference in grants that a successful statement has left, if any."""
    reference = sessions[user][0]
    if MEMBERSHIP.fullmatch(sql) and any(has_rows(it, REVOKED_ROLE) for it, _ in sessions.values()):
        return "a revoked current role"
    if sql.startswith("REVOKE") and has_rows(reference, ORPHANED_GRANTS):
        return "an orphaned grant"
    revoke = REVOKE.match(sql)
    if user and revoke and has_rows(reference, KEPT_GRANTS, revoke.groupdict()):
        return "a REVOKE for several roles"
    return None


def run_world(rng, world, counts):
    reference, nodes = os.environ["REFERENCE_ADDRESS"], os.environ["ALL_ADDRESSES"].split(",")
    generator, database, log = Generator(rng, world), f"world{world}", []
    for admin in [connect("postgres", reference, "postgres"), connect("root", nodes[0], "defaultdb")]:
        admin.cursor().execute(f"CREATE DATABASE {database}")
        admin.close()
    sessions = {None: [connect("postgres", reference, database), connect("root", nodes[0], database)]}

    def run(user, sql):
        """Compares one statement, and returns whether it succeeded on both."""
        expected_code, expected = outcome(sessions[user][0], sql)
        for name, (start, message) in DIFFERENCES.items():
            if expected_code and re.match(start, sql) and message in expected:
                counts[f"skipped: {name}"] += 1
                return False
        if MEMBERSHIP.fullmatch(sql):
            # PostgreSQL 15 keeps a session's usable schemas cached until some schema changes.
            sessions[None][0].cursor().execute("GRANT USAGE ON SCHEMA pg_catalog TO PUBLIC")
        code, found = outcome(sessions[user][1], sql)
        if expected == (0, []) and code == "42501" and joins_unreadable_view(sessions[user][0], sql):
            # PostgreSQL 15 does not check the tables of a view that its planner has proven unneeded.
            counts["skipped: unneeded view"] += 1
            return False
        log.append(f"/* {user or 'admin'} {expected_code or 'ok'} */ {sql}")
        # A statement with two faults may report either.
        is_equal = found == expected if code is None else expected_code and code[:2] in ("22", "23", "3F", "42")
        if not (is_equal or code and code == expected_code):
            history = "\n".join(log)
            raise SystemExit(f"{history}\nPostgreSQL: {expected_code} {expected}\ncrdb: {code} {found}")
        counts[{None: "allowed", "42501": "denied"}.get(expected_code, "failed otherwise")] += 1
        counts["other SQLSTATEs"] += code != expected_code
        return code is None

    for sql in generator.setup():
        run(None, sql)
    for at, user in enumerate(generator.users):
        sessions[user] = [connect(user, reference, database), connect(user, nodes[at % len(nodes)], database)]
    for _ in range(STATEMENTS_PER_WORLD):
        user, sql = generator.statement()
        if run(user, sql) and (difference := difference_after(sessions, user, sql)):
            counts[f"worlds ended by {difference}"] += 1
            break
    for table in (f"{schema}.{name}" for schema in SCHEMAS for name in TABLES):
        run(None, f"TABLE {table}")
    for connection in sum(sessions.values(), []):
        connection.close()


def main():
    seed, counts = int(os.environ["SEED"]), collections.Counter()
    print(f"seed {seed}")
    for world in range(int(os.environ["COUNT"])):
        run_world(random.Random(f"{seed} {world}"), f"{seed % 1000}_{world}", counts)
    print(dict(counts))


main()
