// Derives the health of a process from its own report and from those of its callers.

/** @import { Link, Process, State, Upstream } from "./api.js" */

/**
 * @typedef {object} Objection
 * @property {string} text Such as "ejected".
 * @property {string[]} callers The callers that report it.
 * @property {number} callerCount All callers that report on the process.
 */

/** @type {{text: string, holds: (upstream: Upstream) => boolean}[]} */
const OBJECTIONS = [
  { text: "unhealthy", holds: (upstream) => !upstream.is_up },
  { text: "ejected", holds: (upstream) => upstream.is_ejected },
  { text: "breaker open", holds: (upstream) => upstream.breaker === "open" },
  { text: "half-open", holds: (upstream) => upstream.breaker === "half-open" },
];

/**
 * Returns the worse of the links of `process` and of its zone.
 * @param {State} state
 * @param {Process} process
 * @returns {Link}
 */
export function linkOf(state, process) {
  const zoneLink = state.zones.find((zone) => zone.name === process.zone)?.link ?? "normal";
  return process.link === "cut" || zoneLink === "normal" ? process.link : zoneLink;
}

/**
 * @param {State} state
 * @param {Process} process
 * @returns {boolean}
 */
export function isReachable(state, process) {
  return process.condition === "up" && linkOf(state, process) !== "cut";
}

/**
 * Returns the database that takes writes. A former primary claims the role until it hears of its
 * successor, but its lag grows.
 * @param {State} state
 * @returns {Process | undefined}
 */
export function findPrimary(state) {
  const claimants = state.processes.filter(
    (it) => it.tier === "database" && it.status?.role === "primary" && isReachable(state, it),
  );
  claimants.sort((a, b) => (a.status?.lag_ms ?? 0) - (b.status?.lag_ms ?? 0));
  return claimants[0];
}

/**
 * Returns the reasons for which callers avoid the process `name`.
 * @param {State} state
 * @param {string} name
 * @returns {Objection[]}
 */
export function objectionsTo(state, name) {
  const views = state.processes.flatMap((caller) => {
    const upstream = caller.status?.upstreams.find((it) => it.name === name);
    return upstream ? [{ caller: caller.name, upstream }] : [];
  });
  const objections = OBJECTIONS.map(({ text, holds }) => ({
    text,
    callers: views.filter((view) => holds(view.upstream)).map((view) => view.caller),
    callerCount: views.length,
  }));
  return objections.filter((objection) => objection.callers.length > 0);
}

/**
 * Returns whether a caller sends requests to `upstream`, apart from health checks.
 * @param {Upstream} upstream
 * @returns {boolean}
 */
export function isInUse(upstream) {
  return upstream.is_up && !upstream.is_ejected && upstream.breaker !== "open";
}
