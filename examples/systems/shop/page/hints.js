// Names the patterns that are expected to keep the shop working without a target.

/** @import { State } from "./api.js" */

const ZONE =
  "Health checks and retries move the calls to the other zones, which still have a majority.";

/** @type {Record<string, string>} */
const ONE_PROCESS = {
  balancer: "No pattern helps: the only balancer is a single point of failure.",
  "app-sidecar": "The balancer retries on another node, and its health checks take this one out.",
  app: "The balancer retries on another node, and its health checks take this one out.",
  "canary-sidecar": "Outlier detection ejects a canary that fails, and the other nodes take over.",
  canary: "Outlier detection ejects a canary that fails, and the other nodes take over.",
  "recommender-sidecar": "Deadlines, retries and breakers in the sidecars avoid this recommender.",
  recommender: "Deadlines, retries and breakers in the sidecars avoid this recommender.",
  cache: "Gossip detects the loss and the other caches take its keys; misses read the database.",
  database: "Breakers move the reads to other replicas, and clients still read their own writes.",
  queue: "Raft keeps the work queue on the other two nodes, so no order is lost.",
  worker: "Its leases expire, and another idempotent worker continues each saga.",
  config: "Raft keeps the flags, the routes and the election on the other two nodes.",
  scheduler: "A standby takes over an expired lease, and the fencing token stops the old leader.",
};

const PRIMARY = "Failover: a replica becomes the primary, and idempotency keys make retries safe.";

/** @type {Record<string, string>} */
const WHOLE_TIER = {
  "app-sidecar": "No pattern replaces all nodes, but the retry budget prevents a retry storm.",
  app: "No pattern replaces all nodes, but the retry budget prevents a retry storm.",
  "recommender-sidecar": "Graceful degradation: pages load without recommendations.",
  recommender: "Graceful degradation: pages load without recommendations.",
  cache: "Pages still load, because the application falls back to the read replicas.",
  database: "Cached pages load with their prices marked as stale; orders fail until it returns.",
  queue: "Orders wait in the database, and the scheduler sends them when the queue returns.",
  worker: "The work queue keeps the orders until the workers return.",
  config: "Each process keeps its last flags and routes; only changes and elections stop.",
  scheduler: "No request depends on a scheduler; the next leader gets a higher fencing token.",
};

/**
 * @param {State} state
 * @param {string} target A process, a tier or a zone.
 * @returns {string}
 */
export function hintFor(state, target) {
  if (target.startsWith("zone-")) {
    return ZONE;
  }
  const process = state.processes.find((it) => it.name === target);
  if (process === undefined) {
    return WHOLE_TIER[target] ?? "";
  }
  return process.status?.role === "primary" ? PRIMARY : (ONE_PROCESS[process.tier] ?? "");
}
