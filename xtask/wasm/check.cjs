// Tests the functions of src/lib.rs. The arguments are the path of the JavaScript glue, and the
// digests of the native build.

const assert = require("node:assert/strict");
const { test } = require("node:test");
const { setTimeout: sleep } = require("node:timers/promises");

const [glue, nativeDigests] = process.argv.slice(2);

/** Returns a new instance of the module, with a memory of its own, as another browser tab has. */
function instantiate() {
  delete require.cache[require.resolve(glue)];
  return require(glue);
}

test("simulations and placements give the results of the native build", () => {
  console.log(nativeDigests);
  assert.equal(instantiate().digests(), nativeDigests);
});

test("stamps follow the wall clock, and stay distinct in JSON", () => {
  const before = Date.now();
  const stamps = JSON.parse(instantiate().stamps());
  assert.equal(new Set(stamps).size, 100);
  assert.ok(parseInt(stamps[0]) >= before);
});

test("two instances write under different ids, which survive JSON.parse", async () => {
  const first = instantiate().like("phone");
  await sleep(5);
  const second = instantiate().like("laptop");

  // A rounded id would count the like of the phone twice.
  const relayed = JSON.stringify(JSON.parse(first));
  assert.equal(instantiate().merge([second, first, relayed]), "2 likes, 2 readers, last laptop");
});

test("a retry sleeps until the breaker lets a call pass", { timeout: 60_000 }, async () => {
  assert.equal(await instantiate().retry_through_breaker(100), 3);
});

test("a limiter sleeps without blocking the event loop", { timeout: 60_000 }, async () => {
  const paced = instantiate().pace(2, 4);
  assert.equal(await Promise.race([paced, sleep(0, "waiting")]), "waiting");
  await paced;
});

test("a limiter has a quota for each key", () => {
  assert.deepEqual(instantiate().admit(["a", "b", "a"]), ["a", "b"]);
});

test("a failure detector has a clock", () => {
  assert.ok(Number.isFinite(instantiate().phi()));
});
