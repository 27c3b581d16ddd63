// The command line, the session and the output format that the Node.js programs share.

const { Client, policies, types } = require("cassandra-driver");

const [host, port, operation] = process.argv.slice(2);
const OPTIONS = {
  contactPoints: [host],
  protocolOptions: { port: Number(port) },
  localDataCenter: "datacenter1",
  keyspace: "shop",
  queryOptions: { consistency: types.consistencies.quorum },
  policies: { reconnection: new policies.reconnection.ConstantReconnectionPolicy(300) },
};
const client = new Client(OPTIONS);
const PREPARED = { prepare: true };

/**
 * Connects, and calls the function that the command line names.
 * @param {Record<string, () => Promise<void>>} operations
 * @returns {Promise<void>}
 */
async function run(operations) {
  try {
    await client.connect();
    await operations[operation]();
  } catch (error) {
    console.error(String(error).replaceAll("\n", " "));
    process.exitCode = 1;
  }
  await client.shutdown();
}

/**
 * Prints the verdict of each case.
 * @param {Record<string, () => Promise<void>>} cases
 * @returns {Promise<void>}
 */
async function runCases(cases) {
  for (const [name, check] of Object.entries(cases)) {
    const failure = await check().then(() => null, String);
    console.log(JSON.stringify({ name, failure }));
  }
}

/**
 * Returns the rows of all pages.
 * @param {string} text
 * @param {unknown[] | object} [values]
 * @param {import("cassandra-driver").QueryOptions} [options]
 * @returns {Promise<unknown[][]>}
 */
async function rowsOf(text, values = [], options = PREPARED) {
  const rows = [];
  for await (const row of await client.execute(text, values, options)) {
    rows.push(row.values());
  }
  return rows;
}

module.exports = { OPTIONS, PREPARED, client, rowsOf, run, runCases };
