// Runs sagas of three steps on DBOS. Usage: node dbos.cjs URL
//
// Each line of the input has the callers and the milliseconds of a round. Its answer is the number
// of sagas.

const assert = require("node:assert");
const { createInterface } = require("node:readline");

const { DBOS } = require("@dbos-inc/dbos-sdk");

const CONNECTIONS = 16;

let stepCount = 0;
let nextId = 0;

/** @returns {Promise<void>} */
async function act() {
  stepCount += 1;
}

/** @returns {Promise<void>} */
async function undo() {}

/** @returns {Promise<void>} */
async function threeSteps() {
  /** @type {string[]} */
  const begun = [];
  try {
    for (const name of ["a", "b", "c"]) {
      begun.push(name);
      await DBOS.runStep(act, { name });
    }
  } catch (error) {
    for (const name of begun.reverse()) {
      await DBOS.runStep(undo, { name: `undo ${name}` });
    }
    throw error;
  }
}

const saga = DBOS.registerWorkflow(threeSteps);

/**
 * @param {number} callers
 * @param {number} milliseconds
 * @returns {Promise<number>} the number of sagas
 */
async function runRound(callers, milliseconds) {
  const end = performance.now() + milliseconds;
  let count = 0;
  stepCount = 0;

  /** @returns {Promise<void>} */
  async function repeat() {
    while (performance.now() < end) {
      nextId += 1;
      await DBOS.withNextWorkflowID(`${process.pid}-${nextId}`, saga);
      count += 1;
    }
  }

  await Promise.all(Array.from({ length: callers }, repeat));
  assert(stepCount >= 3 * count, `${count} sagas have run only ${stepCount} steps`);
  return count;
}

/** @returns {Promise<void>} */
async function main() {
  DBOS.setConfig({
    name: "peers",
    systemDatabaseUrl: process.argv[2],
    systemDatabasePoolSize: CONNECTIONS,
    enableOTLP: false,
    tracingEnabled: false,
    logLevel: "error",
  });
  await DBOS.launch();

  for await (const line of createInterface({ input: process.stdin })) {
    const [callers, milliseconds] = line.split(" ").map(Number);
    console.log(String(await runRound(callers, milliseconds)));
  }
  await DBOS.shutdown();
}

main();
