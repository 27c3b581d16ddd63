// Compares the replicas that the driver computes with those of the server, while the ring changes.

const assert = require("node:assert/strict");
const { createInterface } = require("node:readline");
const { setTimeout } = require("node:timers/promises");
const { Client } = require("cassandra-driver");
const { OPTIONS, client, rowsOf, run, runCases } = require("./driver");

const KEYS = Array.from({ length: 1000 }, (_, number) => Buffer.from(`key ${number}`));
const TIMEOUT_MS = 30_000;

/**
 * @param {import("cassandra-driver").Host[]} hosts
 * @returns {string[]}
 */
function addressesOf(hosts) {
  return hosts.map((host) => host.address.split(":")[0]).sort();
}

/**
 * An open session updates its hosts and their tokens, but the driver builds its token map only when
 * it connects. The replicas therefore come from a new session.
 * @param {string[]} addresses
 * @returns {Promise<void>}
 */
async function compareRing(addresses) {
  const hosts = client.hosts.values();
  assert.deepEqual(addressesOf(hosts), addresses);

  const fresh = new Client({ ...OPTIONS, contactPoints: addresses });
  try {
    await fresh.connect();
    for (const host of hosts) {
      assert.deepEqual(host.tokens, fresh.hosts.get(host.address).tokens);
      await compareReplicas(fresh, host);
    }
  } finally {
    await fresh.shutdown();
  }
}

/**
 * Asks `host` through the first session, which must have connected to it.
 * @param {Client} fresh
 * @param {import("cassandra-driver").Host} host
 * @returns {Promise<void>}
 */
async function compareReplicas(fresh, host) {
  const query = "SELECT key, replicas FROM system.endpoints WHERE keyspace_name = ? AND key IN ?";
  const rows = await rowsOf(query, ["shop", KEYS], { prepare: true, host });
  assert.equal(rows.length, KEYS.length);
  for (const [key, replicas] of rows) {
    assert.deepEqual(addressesOf(fresh.getReplicas("shop", key)), replicas.map(String).sort());
  }
}

/**
 * Repeats a check until it passes, because events reach the driver with a delay.
 * @param {() => Promise<void>} check
 * @returns {Promise<void>}
 */
async function eventually(check) {
  const deadline = performance.now() + TIMEOUT_MS;
  while (performance.now() < deadline) {
    try {
      return await check();
    } catch {
      await setTimeout(500);
    }
  }
  return check();
}

/** @returns {Promise<void>} */
async function follow() {
  for await (const line of createInterface({ input: process.stdin })) {
    const addresses = line.split(" ").map((id) => `127.0.0.${id}`);
    const name = `the hosts and tokens of the Node.js driver follow to the nodes ${line}`;
    await runCases({ [name]: () => eventually(() => compareRing(addresses)) });
  }
}

run({ follow });
