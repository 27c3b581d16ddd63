// The HTTP API of the console: the state that it reports, and the actions that it takes.

/**
 * @typedef {object} State
 * @property {number} second Seconds since the shop was started.
 * @property {number} rate Requests that the clients send each second.
 * @property {string} shop The address of the balancer.
 * @property {Zone[]} zones
 * @property {Process[]} processes
 * @property {Sample[]} samples The last finished seconds, oldest first.
 * @property {ShopEvent[]} events Oldest first.
 * @property {Order[]} orders
 * @property {Canary | null} canary
 * @property {Ejection | null} ejection The balancer's first ejection since its routes changed.
 * @property {{recommendations: boolean}} flags
 * @property {Injection} injection
 */

/**
 * @typedef {object} Process
 * @property {string} name
 * @property {string} tier
 * @property {string | null} zone
 * @property {number | null} pid
 * @property {"up" | "silent" | "suspended" | "killed" | "failed" | "absent"} condition
 * @property {Link} link
 * @property {string} book The file of its page in the book.
 * @property {Status | null} status
 */

/**
 * The view that a process has of itself and of the processes that it calls.
 * @typedef {object} Status
 * @property {string | null} role
 * @property {number | null} lag_ms
 * @property {Record<string, string>} facts
 * @property {Upstream[]} upstreams
 */

/**
 * @typedef {object} Upstream
 * @property {string} name
 * @property {boolean} is_up The result of the active health checks.
 * @property {boolean} is_ejected The result of the passive health checks.
 * @property {"closed" | "open" | "half-open"} breaker
 * @property {number} requests A counter.
 */

/**
 * @typedef {object} Sample
 * @property {number} second
 * @property {number} offered
 * @property {number} good
 * @property {number} degraded A part of `good`.
 * @property {number} failed
 * @property {number | null} p50_ms
 * @property {number | null} p99_ms
 */

/** @typedef {"normal" | "slow" | "cut"} Link */
/** @typedef {{name: string, link: Link}} Zone */
/** @typedef {{second: number, text: string, is_action: boolean}} ShopEvent */
/** @typedef {{number: number, state: string, note: string}} Order */
/** @typedef {{percent: number, is_failing: boolean, is_sticky: boolean}} Canary */
/** @typedef {{name: string, reached: number, requests: number}} Ejection */
/** @typedef {{delay_ms: number, delay_percent: number, abort_percent: number}} Injection */
/** @typedef {{action: string} & Record<string, string | number | boolean>} Action */

/** A suspended console accepts connections and never answers, so every request has a limit. */
const STATE_TIMEOUT_MS = 5000;
/** Actions may start processes, or wait for an election. */
const ACTION_TIMEOUT_MS = 30000;

/** @returns {Promise<State>} */
export async function fetchState() {
  const signal = AbortSignal.timeout(STATE_TIMEOUT_MS);
  const response = await request("/api/state", { cache: "no-store", signal });
  return response.json();
}

/**
 * @param {Action} action
 * @returns {Promise<void>}
 */
export async function postAction(action) {
  await request("/api/actions", {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(action),
    signal: AbortSignal.timeout(ACTION_TIMEOUT_MS),
  });
}

/**
 * Returns a successful response, or throws an error whose message is meant for the reader.
 * @param {string} path
 * @param {RequestInit} options
 * @returns {Promise<Response>}
 */
async function request(path, options) {
  const response = await fetch(path, options).catch((cause) => {
    throw new Error("the console does not answer", { cause });
  });
  if (!response.ok) {
    const reason = await response.text();
    throw new Error(reason.trim() || `the console answers with status ${response.status}`);
  }
  return response;
}
