// Operates the live page of the shop as a reader does: by clicks, and by reading what it shows.

"use strict";

const assert = require("node:assert/strict");
const path = require("node:path");
const { setTimeout: sleep } = require("node:timers/promises");

/** @import { Locator, Page } from "playwright-core" */

/** @typedef {Record<"second" | "offered" | "good" | "degraded" | "failed", number>} Legend */

/** Far more than a failover takes, because the machine may be busy. */
const PATIENCE_MS = 60000;
const POLL_MS = 200;
/** So many seconds in a row must be good, because one may precede the effect of a fault. */
const STEADY_SECONDS = 3;

class LivePage {
  #screenshots;
  #screenshotCount = 0;

  /**
   * @param {Page} page
   * @param {string} screenshots A directory.
   */
  constructor(page, screenshots) {
    this.page = page;
    this.#screenshots = screenshots;
  }

  /**
   * @param {string} name
   * @returns {Locator}
   */
  box(name) {
    return this.page.locator(`.box[data-name="${name}"]`);
  }

  /**
   * @param {string} name
   * @returns {Locator}
   */
  button(name) {
    return this.page.getByRole("button", { name, exact: true });
  }

  /**
   * Clicks the button of an action, and waits for the console, so that actions keep their order.
   * @param {string} name
   * @returns {Promise<void>}
   */
  async click(name) {
    const answered = this.page.waitForResponse("**/api/actions");
    const [response] = await Promise.all([answered, this.button(name).click()]);
    if (!response.ok()) {
      assert.fail(`${name}: ${response.status()} ${await response.text()}`);
    }
  }

  /**
   * Selects the box of a process, and clicks the button `fault`.
   * @param {string} name
   * @param {string} fault
   * @returns {Promise<void>}
   */
  async apply(name, fault) {
    await this.box(name).getByRole("button").click();
    await this.click(fault);
  }

  /**
   * @param {string} name
   * @param {Page} page
   * @returns {Promise<void>}
   */
  async screenshot(name, page = this.page) {
    this.#screenshotCount += 1;
    const file = `${String(this.#screenshotCount).padStart(2, "0")}-${name}.png`;
    await page.screenshot({ path: path.join(this.#screenshots, file) });
  }

  /**
   * Returns the name of the primary, as soon as exactly one box shows that role.
   * @returns {Promise<string>}
   */
  async primary() {
    const names = this.page.locator(".box", { hasText: "primary" }).locator(".name");
    const shown = await waitFor(
      "one primary",
      () => names.allTextContents(),
      (it) => it.length === 1,
    );
    return shown[0];
  }

  /**
   * Waits until the newest seconds have no failure, and nearly all offered requests are good.
   * @returns {Promise<void>}
   */
  async waitForGoodput() {
    let lastBadSecond = (await this.legend()).second;
    const read = async () => {
      const legend = await this.legend();
      const isGood = legend.good > 0 && legend.good >= 0.9 * legend.offered && legend.failed === 0;
      if (!isGood) {
        lastBadSecond = legend.second;
      }
      return legend;
    };
    await waitFor("full goodput", read, (it) => it.second >= lastBadSecond + STEADY_SECONDS);
  }

  /**
   * Waits until no box shows a fault.
   * @returns {Promise<void>}
   */
  async waitForHealth() {
    const hasText = /killed|failed$|suspended|no answer|slow|cut off/;
    const faulty = this.page.locator(".box", { has: this.page.locator(".summary", { hasText }) });
    await waitFor(
      "no faulty box",
      () => faulty.allTextContents(),
      (it) => it.length === 0,
    );
  }

  /**
   * Returns the numbers above the plot of goodput, all of the same second.
   * @returns {Promise<Legend>}
   */
  legend() {
    return this.page.evaluate(() => {
      const read = (/** @type {string} */ id) => Number(document.getElementById(id)?.textContent);
      return {
        second: Number(document.getElementById("goodput")?.dataset.second),
        offered: read("offered"),
        good: read("good"),
        degraded: read("degraded"),
        failed: read("failed"),
      };
    });
  }
}

/**
 * Waits until `locator` has visible text that matches `pattern`.
 * @param {Locator} locator
 * @param {RegExp} pattern
 * @returns {Promise<string>}
 */
function waitForText(locator, pattern) {
  const read = async () => (await locator.filter({ visible: true }).allInnerTexts()).join("\n");
  return waitFor(`${pattern} in ${locator}`, read, (text) => pattern.test(text));
}

/**
 * Returns the first value of `read` that is accepted. The error has the last value.
 * @template T
 * @param {string} expected
 * @param {() => Promise<T>} read
 * @param {(value: T) => boolean} accepts
 * @returns {Promise<T>}
 */
async function waitFor(expected, read, accepts) {
  const deadline = performance.now() + PATIENCE_MS;
  for (;;) {
    const value = await read();
    if (accepts(value)) {
      return value;
    }
    assert.ok(performance.now() < deadline, `expected ${expected}, saw ${JSON.stringify(value)}`);
    await sleep(POLL_MS);
  }
}

module.exports = { LivePage, PATIENCE_MS, waitFor, waitForText };
