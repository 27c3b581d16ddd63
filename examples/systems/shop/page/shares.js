// Computes from the counters of a proxy how it divides its requests among its upstreams.

/** @import { Upstream } from "./api.js" */

/** Long enough to steady the numbers, and short enough to show an ejection soon. */
const WINDOW_SECONDS = 2;

export class Shares {
  /** @type {{second: number, upstreams: Upstream[]}[]} */
  #history = [];

  /**
   * Returns the fraction of the recent requests for each upstream; nothing if there were none.
   * @param {number} second
   * @param {Upstream[]} upstreams
   * @returns {Map<string, number>}
   */
  update(second, upstreams) {
    this.#history = this.#history.filter(
      (it) =>
        it.second <= second && it.second >= second - WINDOW_SECONDS && it.upstreams.length > 0,
    );
    if (this.#history.at(-1)?.second !== second) {
      this.#history.push({ second, upstreams });
    }
    const increases = upstreams.map(({ name, requests }) => {
      const before = this.#history[0].upstreams.find((it) => it.name === name)?.requests ?? 0;
      // A counter that has fallen has restarted at 0.
      return { name, count: requests >= before ? requests - before : requests };
    });
    const total = increases.reduce((sum, increase) => sum + increase.count, 0);
    return new Map(total === 0 ? [] : increases.map(({ name, count }) => [name, count / total]));
  }
}
