// Prisma's client against the node at DATABASE_URL.

import { deepEqual, equal, rejects } from "node:assert/strict";
import { PrismaPg } from "@prisma/adapter-pg";
import { PrismaClient } from "@prisma/client";

const db = new PrismaClient({ adapter: new PrismaPg({ connectionString: process.env.DATABASE_URL }) });
const data = { id: 1n, name: "é", price: null, at: new Date(1704164645006), tags: ["a"], doc: { n: 1 } };
deepEqual(await db.item.create({ data }), data);
await rejects(db.item.create({ data }), { code: "P2002" });
await db.$transaction([
  db.item.upsert({ where: { id: 2n }, create: { id: 2n, price: "12.50" }, update: { name: "b" } }),
  db.item.update({ where: { id: 2n }, data: { price: { multiply: 2 } } }),
]);
deepEqual(await db.item.findMany({ where: { tags: { has: "a" } }, take: 5 }), [data]);
equal((await db.item.deleteMany({ where: { price: 25 } })).count, 1);
await db.$disconnect();
