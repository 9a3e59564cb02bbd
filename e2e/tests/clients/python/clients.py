"""Python's drivers and frameworks against the node at PGHOST:PGPORT. The argument names the client."""

import asyncio
import datetime
import decimal
import os
import subprocess
import sys
import uuid

URL = os.environ["DATABASE_URL"]
AT = datetime.datetime(2024, 1, 2, 3, 4, 5, 6000, datetime.timezone.utc)
PRICE = decimal.Decimal("12.50")


def same(found, expected):
    assert found == expected, f"{found!r} instead of {expected!r}"


async def with_asyncpg():
    import asyncpg

    async with asyncpg.create_pool(URL, min_size=1, max_size=1) as pool:
        async with pool.acquire() as db:
            row = (1, "é", PRICE, AT, ["a", None], '{"n": 1}')
            await db.executemany(
                "INSERT INTO item VALUES ($1, $2, $3, $4, $5, $6)", [row, (2, *row[1:])]
            )
            same(tuple(await db.fetchrow("SELECT * FROM item WHERE id = $1", 1)), row)
            same(await db.fetchval("SELECT item FROM item WHERE id = 1"), row)
            same(await db.fetchval("SELECT count(*) FROM item WHERE id = ANY($1)", [1, 3]), 1)
            try:
                await db.prepare("SELECT * FROM nope")
                sys.exit("a missing table was prepared")
            except asyncpg.UndefinedTableError:
                pass
            async with db.transaction():
                same([it[0] async for it in db.cursor("SELECT id FROM item", prefetch=1)], [1, 2])
                same(await db.execute("UPDATE item SET name = $1", "b"), "UPDATE 2")
        # The pool has reset the session in between.
        same(await pool.execute("DELETE FROM item WHERE name = $1", "b"), "DELETE 2")


def with_psycopg():
    import psycopg
    from psycopg.types.json import Jsonb

    with psycopg.connect(URL, autocommit=True) as db:
        with db.pipeline():
            for key in range(10):
                row = (key, "é", PRICE, AT, ["a"], Jsonb({"n": 1}))
                db.execute("INSERT INTO item VALUES (%s, %s, %s, %s, %s, %s)", row)
        for binary in (False, True):
            found = db.execute("SELECT * FROM item WHERE id = %s", [1], binary=binary)
            same(found.fetchall(), [(1, "é", PRICE, AT, ["a"], {"n": 1})])
        try:
            with db.pipeline(), db.transaction():
                db.execute("DELETE FROM item WHERE id > 0")
                db.execute("INSERT INTO item (id) VALUES (0) RETURNING id").fetchall()
            sys.exit("a duplicate was inserted")
        except psycopg.errors.UniqueViolation as error:
            same((error.diag.schema_name, error.diag.table_name), ("public", "item"))
        same(db.execute("UPDATE item SET name = %s", ["b"]).rowcount, 10)
        with db.cursor().copy("COPY (DELETE FROM item RETURNING name) TO STDOUT") as copy:
            same(list(copy.rows()), [("b",)] * 10)
        same(db.execute("TABLE item").fetchall(), [])


def use_sqlalchemy(connection):
    import sqlalchemy as sa
    from sqlalchemy import orm

    class Base(orm.DeclarativeBase):
        pass

    class Book(Base):
        __tablename__ = "book"
        id = orm.mapped_column(sa.BigInteger, primary_key=True)
        title = orm.mapped_column(sa.String(20))
        price = orm.mapped_column(sa.Numeric(6, 2))

    Base.metadata.create_all(connection)
    item = sa.Table("item", sa.MetaData(), autoload_with=connection)
    same(item.columns.keys(), ["id", "name", "price", "at", "tags", "doc"])
    same(item.primary_key.columns.keys(), ["id"])
    connection.commit()
    with orm.Session(connection) as session:
        session.add_all([Book(title="a", price=PRICE), Book(title="b")])
        session.commit()
        first, second = session.scalars(sa.select(Book).order_by(Book.title).with_for_update())
        first.title = "c"
        session.delete(second)
        session.commit()
        same([(it.title, it.price) for it in session.query(Book)], [("c", PRICE)])


def with_sqlalchemy(driver):
    import sqlalchemy

    with sqlalchemy.create_engine(URL.replace(":", f"+{driver}:", 1)).connect() as connection:
        use_sqlalchemy(connection)


async def with_sqlalchemy_asyncpg():
    from sqlalchemy.ext.asyncio import create_async_engine

    async with create_async_engine(URL.replace(":", "+asyncpg:", 1)).connect() as connection:
        await connection.run_sync(use_sqlalchemy)


def with_django(engine):
    import django
    from django.conf import settings

    settings.configure(
        DATABASES={"default": {"ENGINE": engine, "NAME": os.environ["PGDATABASE"]}},
        DISABLE_COCKROACHDB_TELEMETRY=True,
    )
    django.setup()
    from django.db import connection, models, transaction

    class Book(models.Model):
        id = models.UUIDField(primary_key=True, default=uuid.uuid4)
        title = models.CharField(max_length=20)
        price = models.DecimalField(max_digits=6, decimal_places=2, default=PRICE)
        at = models.DateTimeField(default=AT)
        doc = models.JSONField(default=dict)

        class Meta:
            app_label = "shop"

    with connection.schema_editor() as editor:
        editor.create_model(Book)
    same(connection.introspection.table_names(), ["item", "shop_book"])
    same(connection.introspection.get_primary_key_column(connection.cursor(), "item"), "id")
    Book.objects.bulk_create([Book(title="a", doc={"n": 1}), Book(title="b")])
    with transaction.atomic():
        book = Book.objects.select_for_update().get(doc__n=1, at__year=2024)
        book.price = models.F("price") * 2
        book.save()
        same(Book.objects.get_or_create(title="c")[1], True)
    same(Book.objects.filter(title__icontains="B").delete()[0], 1)
    same(Book.objects.aggregate(sum=models.Sum("price")), {"sum": 3 * PRICE})


def with_pgcli():
    from pgcli.pgexecute import PGExecute
    from pgspecial.main import PGSpecial

    subprocess.run([sys.executable, "-m", "pgcli", "--ping", URL], check=True)
    # The executor of pgcli's prompt, and the catalog queries of its completion.
    db, special = PGExecute(dsn=URL), PGSpecial()
    assert ("public", "item") in list(db.tables())
    assert any(column[1:3] == ("item", "price") for column in db.table_columns())
    for listing in (db.schemata, db.search_path, db.views, db.foreignkeys, db.functions, db.datatypes):
        list(listing())
    for statement, tag in [
        ("INSERT INTO item (id) VALUES (1)", "INSERT 0 1"),
        ("UPDATE item SET name = 'a'", "UPDATE 1"),
        ("SELECT * FROM item WHERE name = 'a'", "SELECT 1"),
        ("DELETE FROM item", "DELETE 1"),
        (r"\dt", "SELECT 1"),
        (r"\d item", "item_pkey"),
    ]:
        (result,) = db.run(statement, special)
        assert tag in result[3], result


outcome = globals()["with_" + sys.argv[1]](*sys.argv[2:])
if asyncio.iscoroutine(outcome):
    asyncio.run(outcome)
