// Node's drivers and frameworks against the node at DATABASE_URL. The argument names the client.

import { deepEqual, equal, rejects } from "node:assert/strict";

const url = process.env.DATABASE_URL;
const item = { id: "1", name: "é", price: "12.50", at: new Date(1704164645006), tags: ["a"], doc: { n: 1 } };

const clients = {
  async pg() {
    const { Client } = await import("pg");
    const { default: Cursor } = await import("pg-cursor");
    const db = new Client(url);
    await db.connect();
    for (const id of [1, 2, 3]) {
      const text = "INSERT INTO item VALUES ($1, $2, $3, $4, $5, $6)";
      await db.query({ name: "insert", text, values: Object.values({ ...item, id }) });
    }
    const cursor = db.query(new Cursor("SELECT * FROM item WHERE id > $1", [0]));
    deepEqual(await cursor.read(1), [item]);
    equal((await cursor.read(5)).length, 2);
    await cursor.close();
    await rejects(db.query(new Cursor("SELECT * FROM nope")).read(1), { code: "42P01" });
    equal((await db.query("UPDATE item SET name = $1 WHERE id = ANY($2)", ["b", [1, 2]])).rowCount, 2);
    equal((await db.query("DELETE FROM item WHERE name = $1", ["b"])).rowCount, 2);
    await db.end();
  },

  async postgres() {
    const { default: postgres } = await import("postgres");
    const sql = postgres(url, { max: 1 });
    await sql`INSERT INTO item ${sql([item, { ...item, id: 2 }])}`;
    deepEqual([...(await sql`SELECT * FROM item WHERE id = ${1}`)], [item]);
    await rejects(sql`SELECT * FROM nope WHERE id = ${1}`, { code: "42P01" });
    await sql.begin((sql) => sql`UPDATE item SET name = ${"b"} WHERE id = ${2}`);
    equal((await sql`DELETE FROM item WHERE name = ${"b"}`).count, 1);
    await sql.end();
  },

  async typeorm(type) {
    const { DataSource, EntitySchema, ILike } = await import("typeorm");
    const columns = { id: { type: "bigint", primary: true }, title: { type: "varchar", length: 20 } };
    const Book = new EntitySchema({ name: "book", columns });
    const db = await new DataSource({ type, url, entities: [Book], synchronize: true }).initialize();
    // It reads the table back from the catalog, and must find nothing to change.
    deepEqual((await db.driver.createSchemaBuilder().log()).upQueries, []);
    const books = db.getRepository(Book);
    await books.save([{ id: "1", title: "a" }, { id: "2", title: "b" }]);
    await db.transaction((manager) => manager.update(Book, "1", { title: "c" }));
    await books.delete({ title: ILike("B") });
    deepEqual(await books.findAndCount(), [[{ id: "1", title: "c" }], 1]);
    await db.destroy();
  },
};

await clients[process.argv[2]](process.argv[3]);
