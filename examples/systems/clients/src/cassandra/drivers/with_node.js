// The cases for the Node.js driver, on five nodes.

const assert = require("node:assert/strict");
const { readFileSync } = require("node:fs");
const { Client, concurrent, mapping, types } = require("cassandra-driver");
const { OPTIONS, PREPARED, client, rowsOf, run, runCases } = require("./driver");

/** @type {Record<string, () => Promise<void>>} */
const CASES = {
  async "the driver finds all nodes, and the keys of a table"() {
    assert.equal(client.hosts.values().filter((node) => node.isUp()).length, 5);
    assert.ok(await client.metadata.checkSchemaAgreement());
    const table = await client.metadata.getTable("shop", "t");
    assert.deepEqual(table.partitionKeys.map((key) => key.name), ["k"]);
    assert.deepEqual(table.clusteringKeys.map((key) => key.name), ["c"]);
    assert.deepEqual(table.clusteringOrder, ["ASC"]);
  },

  async "each type is bound to plain and to prepared statements"() {
    const samples = {
      text: "\u00e9\u{1f600}",
      blob: Buffer.from([0, 255]),
      boolean: true,
      int: -(2 ** 31),
      bigint: types.Long.MAX_VALUE,
      double: -0.1,
      timestamp: new Date(-1),
      uuid: types.Uuid.random(),
      timeuuid: types.TimeUuid.now(),
    };
    const hints = Object.keys(samples);
    const values = Object.values(samples);
    const names = hints.map((kind) => `of_${kind}`);
    const columns = hints.map((kind) => `of_${kind} ${kind}`);
    await client.execute(`CREATE TABLE kinds (k boolean PRIMARY KEY, ${columns})`);
    for (const prepare of [false, true]) {
      const insert = `INSERT INTO kinds (k, ${names}) VALUES (${prepare}, ${names.map(() => "?")})`;
      await client.execute(insert, values, { prepare, hints });
      assert.deepEqual(await rowsOf(`SELECT ${names} FROM kinds WHERE k = ?`, [prepare]), [values]);
    }
  },

  async "named values keep a cell if unset, and delete it if null"() {
    for (const prepare of [false, true]) {
      for (const [v, expected] of [["x", "x"], [types.unset, "x"], [null, null]]) {
        await client.execute("INSERT INTO t (k, c, v) VALUES (1, 1, :v)", { v }, { prepare });
        assert.deepEqual(await rowsOf("SELECT v FROM t WHERE k = 1"), [[expected]]);
      }
    }
  },

  async "a value of the wrong size is refused"() {
    // Without a hint, the driver sends a number as a double.
    await assert.rejects(client.execute("SELECT v FROM t WHERE k = ?", [1]), { code: 0x2200 });
  },

  async "a batch has the timestamp of its request"() {
    const query = "INSERT INTO t (k, c, v) VALUES (?, 1, 'x')";
    const batch = [2, 3].map((k) => ({ query, params: [k] }));
    for (const [logged, timestamp] of [[false, 42], [true, 43]]) {
      await client.batch(batch, { prepare: true, logged, timestamp });
      const rows = await rowsOf("SELECT writetime(v) FROM t WHERE k IN ?", [[2, 3]]);
      assert.deepEqual(rows.map(Number), [timestamp, timestamp]);
    }
  },

  async "one page has 682 rows of 3 KB"() {
    await client.execute("CREATE TABLE large (k int PRIMARY KEY, v text)");
    const written = Array.from({ length: 682 }, (_, k) => [k, "x".repeat(3000)]);
    await concurrent.executeConcurrent(client, "INSERT INTO large (k, v) VALUES (?, ?)", written);
    const page = await client.execute("SELECT * FROM large");
    assert.deepEqual([page.rowLength, page.pageState], [682, null]);
  },

  async "a prepared statement stores no value as another type"() {
    const text = "INSERT INTO retyped (k, v) VALUES (1, ?)";
    const insert = () => client.execute(text, [100], PREPARED);
    await client.execute("CREATE TABLE retyped (k int PRIMARY KEY, v bigint)");
    await insert();
    await client.execute("DROP TABLE retyped");
    await client.execute("CREATE TABLE retyped (k int PRIMARY KEY, v double)");

    // Another client prepares the same text, which must not revive the first client's id.
    const other = new Client(OPTIONS);
    await other.execute(text, [100], PREPARED).finally(() => other.shutdown());
    await client.execute("DELETE FROM retyped WHERE k = 1");

    // The attempts reach each replica, before and after the driver has prepared there again.
    for (let attempt = 0; attempt < 10; attempt++) {
      const expected = await insert().then(() => [[100]], () => []);
      assert.deepEqual(await rowsOf("SELECT v FROM retyped"), expected);
      await client.execute("DELETE FROM retyped WHERE k = 1");
    }
  },

  async "concurrent writes to one partition all return in a stream"() {
    const written = Array.from({ length: 1000 }, (_, c) => [c]);
    await concurrent.executeConcurrent(client, "INSERT INTO t (k, c) VALUES (4, ?)", written);
    const options = { prepare: true, fetchSize: 64, autoPage: true };
    const rows = await client.stream("SELECT c FROM t WHERE k = 4", [], options).toArray();
    assert.deepEqual(rows.map((row) => row.values()), written);
  },

  async "the object mapper inserts, updates, finds and removes"() {
    const mapper = new mapping.Mapper(client).forModel("t");
    const key = { k: 5, c: 1 };
    await mapper.insert({ ...key, v: "a" }, { ttl: 5000 });
    await mapper.update({ ...key, v: "b" });
    const found = await mapper.find({ k: 5, c: mapping.q.gte(0) }, { limit: 1 });
    assert.deepEqual(found.toArray(), [{ ...key, v: "b" }]);
    await mapper.remove(key);
    assert.equal(await mapper.get(key), null);
  },
};

/** @returns {Promise<void>} */
async function cases() {
  await client.execute("CREATE TABLE t (k int, c int, v text, PRIMARY KEY (k, c))");
  await runCases(CASES);
}

/**
 * Prints the rows or the error for each statement of the input.
 * @param {import("cassandra-driver").QueryOptions} options
 * @returns {Promise<void>}
 */
async function answerLines(options) {
  for (const line of readFileSync(0, "utf8").trimEnd().split("\n")) {
    const answer = await rowsOf(`${line}\n`, [], options).then(
      (rows) => ({ rows: rows.map((row) => row.map(show).join(" | ")) }),
      (error) => ({ error: `${error.code?.toString(16)} ${error.message}` }),
    );
    console.log(JSON.stringify(answer));
  }
}

/**
 * @param {unknown} cell
 * @returns {string}
 */
function show(cell) {
  if (Buffer.isBuffer(cell)) {
    return `0x${cell.toString("hex")}`;
  }
  if (cell instanceof Date) {
    return cell.toISOString().replace("T", " ").replace("Z", "000+0000");
  }
  if (typeof cell === "boolean") {
    return cell ? "True" : "False";
  }
  return String(cell);
}

run({
  cases,
  plain: () => answerLines({}),
  prepared: () => answerLines({ prepare: true, fetchSize: 2 }),
});
