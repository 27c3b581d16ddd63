// Tries the live page of a fresh shop in Chromium, and prints a line of JSON for each case.
//
//     node page.js PAGE_URL SCREENSHOT_DIR CHROMIUM_PATH

"use strict";

const assert = require("node:assert/strict");
const { randomUUID } = require("node:crypto");
const { once } = require("node:events");
const { mkdirSync } = require("node:fs");
const http = require("node:http");
const { chromium } = require("playwright-core");

const { LivePage, PATIENCE_MS, waitFor, waitForText } = require("./live_page.js");

/** @import { Browser, Page } from "playwright-core" */
/** @typedef {(live: LivePage) => Promise<void>} Case */

const CHROMIUM_FLAGS = [
  "--headless",
  "--disable-gpu",
  "--disable-quic",
  "--no-first-run",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync",
];
const VIEWPORT = { width: 1440, height: 900 };
const ZONES = ["a", "b", "c"];
const TIERS_OF_A_ZONE = [
  "app-sidecar",
  "app",
  "recommender-sidecar",
  "recommender",
  "cache",
  "database",
  "queue",
  "worker",
  "config",
  "scheduler",
];

/** @type {Case} */
async function showsAllBoxes(live) {
  const { page } = live;
  await live.waitForHealth();
  await live.waitForGoodput();
  const zoned = TIERS_OF_A_ZONE.flatMap((tier) => ZONES.map((zone) => `${tier}-${zone}`));
  const expected = ["clients", "balancer", "canary-sidecar", "canary", ...zoned];
  const names = await page.locator(".box .name").filter({ visible: true }).allTextContents();
  assert.deepEqual(names.sort(), expected.sort());
  await live.primary();
  await waitForText(page.locator("[data-tier=database]"), /replica\W+lag \d/);
  for (const tier of ["queue", "config", "scheduler"]) {
    await waitForText(page.locator(`[data-tier=${tier}]`), /leader/);
  }
  const { width, height } = await page.evaluate(() => {
    const { scrollWidth, scrollHeight } = document.documentElement;
    return { width: scrollWidth, height: scrollHeight };
  });
  assert.deepEqual({ width, height }, VIEWPORT, "the page needs scrolling");
  await live.screenshot("healthy");
}

/** @type {Case} */
async function replacesThePrimary(live) {
  const former = await live.primary();
  await live.click("Kill the primary");
  await waitForText(live.box(former), /killed/);
  const successor = await live.primary();
  assert.notEqual(successor, former);
  await waitForText(live.page.locator("#events"), new RegExp(`${successor} is the primary`));
  await live.waitForGoodput();
  await waitForText(live.page.locator("#hint"), /Failover/);
  await live.screenshot("primary-killed");
  await live.apply(former, "Heal");
  await waitForText(live.box(former), /replica/);
}

/** @type {Case} */
async function survivesAZone(live) {
  await live.button("Zone a").click();
  await live.click("Kill");
  for (const tier of TIERS_OF_A_ZONE) {
    await waitForText(live.box(`${tier}-a`), /killed/);
  }
  await waitForText(live.box("app-sidecar-a"), /unhealthy/);
  await live.waitForGoodput();
  assert.match((await live.page.locator("#goodput .actions").textContent()) ?? "", /kill zone-a/);
  await live.screenshot("zone-killed");
  await live.click("Heal");
  await live.waitForHealth();
  await waitForText(live.box("app-sidecar-a"), /^(?!.*unhealthy).+$/s);
  await live.waitForGoodput();
  await live.screenshot("zone-healed");
}

/** @type {Case} */
async function showsOtherFaults(live) {
  await live.apply("worker-a", "Suspend");
  await live.apply("recommender-sidecar-b", "Slow");
  await live.apply("app-sidecar-c", "Cut off");
  await waitForText(live.box("worker-a"), /suspended/);
  await waitForText(live.box("recommender-sidecar-b"), /slow/);
  await waitForText(live.box("app-sidecar-c"), /cut off.*unhealthy/s);
  await live.waitForGoodput();
  await live.screenshot("suspended-slow-cut");
  await live.click("Heal all");
  await live.waitForHealth();
}

/** @type {Case} */
async function ejectsAFailingCanary(live) {
  await live.page.getByRole("spinbutton", { name: "Canary" }).fill("10");
  await live.page.getByLabel("failing").check();
  await live.click("Start the canary");
  await waitForText(live.box("canary-sidecar"), /ejected/);
  await waitForText(live.page.locator("#canary-state"), /ejected after \d+ of \d+ requests/);
  await live.screenshot("canary-ejected");
  await live.click("End the canary");
  await waitForText(live.box("canary"), /not started/);
}

/** @type {Case} */
async function steersTheTraffic(live) {
  const legend = () => live.legend();
  const events = live.page.locator("#events");
  await live.page.getByLabel("recommendations").uncheck();
  await waitForText(events, /recommendations off/);
  await live.page.getByLabel("recommendations").check();
  await waitForText(events, /recommendations on/);

  const abort = live.page.getByLabel("abort");
  await abort.fill("100");
  await live.click("Set the fault injection");
  await waitFor("degraded pages", legend, (it) => it.degraded > it.good / 2);
  await live.screenshot("faults-injected");
  await abort.fill("0");
  await live.click("Set the fault injection");
  await waitFor("whole pages", legend, (it) => it.degraded < it.good / 10);

  const load = live.page.getByRole("spinbutton", { name: "Load" });
  const rate = await load.inputValue();
  await load.fill("50");
  await live.click("Set the load");
  await waitFor("50 requests a second", legend, (it) => Math.abs(it.offered - 50) <= 5);
  await load.fill(rate);
  await live.click("Set the load");
  await waitForText(live.page.locator("#clients"), new RegExp(`\\b${rate} requests`));
}

/** @type {Case} */
async function worksByKeyboard(live) {
  const { page } = live;
  await live.box("cache-b").getByRole("button").press("Enter");
  await waitForText(page.locator("#hint"), /Gossip/);
  await page.getByRole("combobox", { name: "Target" }).focus();
  await page.keyboard.press("Tab");
  await page.keyboard.press("Enter");
  await waitForText(live.box("cache-b"), /killed/);
  // The page has been refreshed since the key was pressed.
  assert.equal(await page.evaluate(() => document.activeElement?.textContent), "Kill");
}

/** @type {Case} */
async function showsMarkupAsText({ page }) {
  const note = '<img src="/none" onerror="alert(1)"><b>bold</b> &amp;';
  const state = await (await fetch(new URL("/api/state", page.url()))).json();
  const response = await fetch(`http://${state.shop}/orders`, {
    method: "POST",
    headers: { "content-type": "application/json", "idempotency-key": randomUUID() },
    body: JSON.stringify({ customer: 7, product: 7, quantity: 1, note }),
  });
  assert.equal(response.status, 202, await response.text());
  await page.locator("#orders").getByText(note, { exact: true }).waitFor();
  assert.equal(await page.locator("#orders :is(img, b)").count(), 0);
}

/** @type {Case} */
async function opensTheBook(live) {
  const boxes = await live.page.locator(".box[data-name]").all();
  assert.ok(boxes.length > 0, "the page has no boxes");
  const opened = new Set();
  const faults = [];
  for (const box of boxes) {
    const link = box.getByRole("link");
    const href = await link.getAttribute("href");
    if (opened.has(href)) {
      continue;
    }
    opened.add(href);
    const [book] = await Promise.all([live.page.context().waitForEvent("page"), link.click()]);
    await book.waitForLoadState();
    const widths = await book.evaluate(() => [...document.images].map((it) => it.naturalWidth));
    if ((await book.locator("body.book h1").count()) !== 1) {
      faults.push(`${href} is no page of the book`);
    } else if (widths.length === 0 || widths.includes(0)) {
      faults.push(`${href} lacks pictures`);
    } else if (opened.size === 1) {
      await live.screenshot("book", book);
    }
    await book.close();
  }
  assert.deepEqual(faults, []);
}

/**
 * Runs `check` on an empty page of another origin, which this script serves on loopback.
 * @param {LivePage} live
 * @param {(foreign: Page) => Promise<void>} check
 * @returns {Promise<void>}
 */
async function withForeignPage(live, check) {
  const server = http.createServer((_, response) => {
    response.setHeader("content-type", "text/html").end("<!doctype html><title>Foreign</title>");
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = /** @type {import("node:net").AddressInfo} */ (server.address());
  // A context of its own keeps the expected errors out of the log of the live page.
  const foreign = await /** @type {Browser} */ (live.page.context().browser()).newPage();
  try {
    await foreign.goto(`http://127.0.0.1:${port}/`);
    await check(foreign);
  } finally {
    await foreign.close();
    server.close();
  }
}

/** @type {Case} */
function refusesForeignActions(live) {
  return withForeignPage(live, async (foreign) => {
    const url = new URL("/api/actions", live.page.url()).href;
    const body = JSON.stringify({ action: "kill", target: "worker-c" });
    const isJsonRefused = await foreign.evaluate(
      ({ url, body }) => {
        const headers = { "content-type": "application/json" };
        return fetch(url, { method: "POST", headers, body }).then(
          () => false,
          () => true,
        );
      },
      { url, body },
    );
    assert.ok(isJsonRefused, "the console allows requests from another origin");

    // Browsers send forms without a preflight request. The `=` of this one lands in a string.
    await foreign.setContent(`<form method="post" enctype="text/plain" action="${url}">
      <input type="hidden" name='${body.slice(0, -1)},"padding":"' value='"}'><button>Send</button>
    </form>`);
    const [response] = await Promise.all([foreign.waitForResponse(url), foreign.click("button")]);
    assert.equal(response.status(), 403);

    await live.waitForGoodput();
    assert.doesNotMatch(await live.box("worker-c").innerText(), /killed/);
  });
}

/** @type {Case} */
function refusesForeignFrames(live) {
  return withForeignPage(live, async (foreign) => {
    const answered = foreign.waitForEvent("framenavigated", (it) => it.parentFrame() !== null);
    await foreign.setContent(`<iframe src="${live.page.url()}"></iframe>`);
    const frame = await answered;
    assert.equal(await frame.locator("#picture").count(), 0, "the frame shows the page");
  });
}

/** @type {Case} */
async function showsALostConsole(live) {
  // A context of its own keeps the expected errors out of the log of the live page.
  const browser = /** @type {Browser} */ (live.page.context().browser());
  const page = await browser.newPage({ viewport: VIEWPORT, colorScheme: "dark" });
  try {
    await page.goto(live.page.url());
    await waitForText(page.locator("#connection"), /^live$/);
    await live.screenshot("dark", page);
    await page.context().setOffline(true);
    await waitForText(page.locator("#connection"), /does not answer/);
    await page.getByRole("button", { name: "Heal all" }).click();
    await waitForText(page.getByRole("alert"), /"heal" failed/);
    await live.screenshot("console-lost", page);
    await page.context().setOffline(false);
    await waitForText(page.locator("#connection"), /^live$/);
  } finally {
    await page.close();
  }
}

/** @type {Record<string, Case>} */
const CASES = {
  "the page shows every process without scrolling": showsAllBoxes,
  "a click kills the primary, the page shows the new one, and goodput returns": replacesThePrimary,
  "a zone is killed and healed": survivesAZone,
  "the page shows suspended, slow and cut-off processes": showsOtherFaults,
  "a failing canary is shown as ejected": ejectsAFailingCanary,
  "the flag, the fault injection and the load can be changed": steersTheTraffic,
  "the keyboard kills a process, and the button keeps the focus": worksByKeyboard,
  "markup in the note of an order is shown as text": showsMarkupAsText,
  "each box opens a page of the book with its pictures": opensTheBook,
  "a page of another origin cannot trigger an action": refusesForeignActions,
  "a page of another origin cannot frame the console": refusesForeignFrames,
  "the page shows a lost console and a failed action, and reconnects": showsALostConsole,
};

/**
 * Runs a case, and then heals the shop, so that a failed case does not fail the next ones.
 * @param {LivePage} live
 * @param {Case} check
 * @returns {Promise<void>}
 */
async function runCase(live, check) {
  try {
    await check(live);
    assert.deepEqual(await live.page.getByRole("alert").allTextContents(), []);
  } catch (failure) {
    await live.screenshot(`failure-of-${check.name}`);
    throw failure;
  } finally {
    await live.click("Heal all");
    await live.waitForHealth();
  }
}

/**
 * @param {string} name
 * @param {() => Promise<void>} check
 * @returns {Promise<void>}
 */
async function report(name, check) {
  const failure = await check().then(() => null, String);
  console.log(JSON.stringify({ name, failure }));
}

/**
 * @param {Browser} browser
 * @param {string} url
 * @param {string} screenshots
 * @returns {Promise<void>}
 */
async function runCases(browser, url, screenshots) {
  const context = await browser.newContext({ viewport: VIEWPORT });
  context.setDefaultTimeout(PATIENCE_MS);
  const origins = new Set();
  /** @type {string[]} */
  const errors = [];
  context.on("request", (request) => origins.add(new URL(request.url()).origin));
  context.on("weberror", (it) => errors.push(String(it.error())));
  context.on("console", (message) => {
    if (message.type() === "error") {
      errors.push(`${message.location().url}: ${message.text()}`);
    }
  });

  const live = new LivePage(await context.newPage(), screenshots);
  await live.page.goto(url);
  await waitForText(live.page.locator("#connection"), /^live$/);
  for (const [name, check] of Object.entries(CASES)) {
    await report(name, () => runCase(live, check));
  }
  await report("the page makes no request to another origin, and logs no error", async () => {
    assert.deepEqual([...origins], [new URL(url).origin]);
    assert.deepEqual(errors, []);
  });
}

/** @returns {Promise<void>} */
async function main() {
  const [url, screenshots, executablePath] = process.argv.slice(2);
  if (executablePath === undefined) {
    console.error("usage: node page.js PAGE_URL SCREENSHOT_DIR CHROMIUM_PATH");
    process.exit(2);
  }
  mkdirSync(screenshots, { recursive: true });
  const browser = await chromium.launch({ executablePath, args: CHROMIUM_FLAGS });
  try {
    await runCases(browser, url, screenshots);
  } finally {
    await browser.close();
  }
}

main();
