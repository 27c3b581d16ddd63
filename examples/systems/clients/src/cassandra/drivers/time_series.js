// Writes and reads one row for each second of a day, all in one partition.

const assert = require("node:assert/strict");
const { concurrent, types } = require("cassandra-driver");
const { client, rowsOf, run } = require("./driver");

const HOUR = 3600;
const DAY = 24 * HOUR;
const SENSOR = "FROM readings WHERE sensor = 'roof'";
const AT_ALL = { prepare: true, consistency: types.consistencies.all, readTimeout: 60_000 };

/**
 * @param {number} second
 * @returns {Date}
 */
function timeOf(second) {
  return new Date(Date.UTC(2024, 0, 1, 0, 0, second));
}

/**
 * @param {number} first
 * @param {number} count
 * @returns {[Date, number][]}
 */
function readings(first, count) {
  return Array.from({ length: count }, (_, index) => [timeOf(first + index), (first + index) / 8]);
}

/**
 * Sends one request for each row.
 * @param {[Date, number][]} rows
 * @param {number} ttl
 * @returns {Promise<void>}
 */
async function insert(rows, ttl) {
  const text = `INSERT INTO readings (sensor, at, value) VALUES ('roof', ?, ?) USING TTL ${ttl}`;
  await concurrent.executeConcurrent(client, text, rows);
}

/** @returns {Promise<void>} */
async function read() {
  const select = `SELECT at, value ${SENSOR}`;
  assert.deepEqual(await rowsOf(select, [], AT_ALL), readings(0, DAY).reverse());
  assert.deepEqual(await rowsOf(`${select} LIMIT 10`), readings(DAY - 10, 10).reverse());

  const noon = [timeOf(12 * HOUR), timeOf(13 * HOUR)];
  const slice = await rowsOf(`${select} AND at >= ? AND at < ? ORDER BY at ASC`, noon);
  assert.deepEqual(slice, readings(12 * HOUR, HOUR));

  const [[count]] = await rowsOf(`SELECT count(*) ${SENSOR}`, [], AT_ALL);
  assert.equal(count.toNumber(), DAY);
  const [[ttl]] = await rowsOf(`SELECT ttl(value) ${SENSOR} LIMIT 1`);
  assert.ok(ttl > DAY - HOUR && ttl <= DAY, `the TTL is ${ttl}`);
}

run({
  write: () => insert(readings(0, DAY), DAY),
  read,
  expire: () => insert(readings(DAY, 2 * HOUR), 2),
});
