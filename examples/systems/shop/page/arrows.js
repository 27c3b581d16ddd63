// Draws the arrows between the boxes, at the places that the browser has given them.

/** @import { Process, State } from "./api.js" */

import { byId, setChildren, svg } from "./dom.js";
import { findPrimary, isInUse, isReachable } from "./health.js";
import { Shares } from "./shares.js";

/** @typedef {{x: number, y: number}} Point */
/** @typedef {{left: number, right: number, top: number, bottom: number} & Point} Frame */
/** @typedef {(from: Frame, to: Frame) => Point[]} Route */

const HEAD_PX = 6;
const CORNER_PX = 8;

/**
 * The calls between tiers. Most also go to the other zones, but arrows for those would hide the
 * boxes. The badges of a box show the views of its callers in all zones.
 * @type {{from: string, to: string, route: Route}[]}
 */
const CALLS = [
  { from: "app-sidecar", to: "app", route: sideways },
  { from: "canary-sidecar", to: "canary", route: sideways },
  { from: "app-sidecar", to: "recommender-sidecar", route: upAndRight },
  { from: "recommender-sidecar", to: "recommender", route: sideways },
  { from: "app", to: "cache", route: sideways },
  { from: "app", to: "queue", route: sideways },
  { from: "app", to: "database", route: belowTheRow },
  { from: "cache", to: "database", route: sideways },
  { from: "worker", to: "queue", route: sideways },
  { from: "worker", to: "database", route: vertical },
  { from: "scheduler", to: "config", route: vertical },
];

export class Arrows {
  #shares = new Shares();

  /**
   * @param {State} state
   * @returns {void}
   */
  update(state) {
    const frames = measure();
    setChildren(byId("arrows", SVGSVGElement), [
      ...state.zones.flatMap((zone) => drawCalls(state, zone.name, frames)),
      ...drawReplication(state, frames),
      ...this.#drawBalancer(state, frames),
    ]);
  }

  /**
   * @param {State} state
   * @param {Record<string, Frame>} frames
   * @returns {SVGElement[]}
   */
  #drawBalancer(state, frames) {
    const balancer = state.processes.find((process) => process.tier === "balancer");
    const isBusy = balancer !== undefined && isReachable(state, balancer) && state.rate > 0;
    const upstreams = balancer?.status?.upstreams ?? [];
    const shares = this.#shares.update(state.second, upstreams);
    const from = frames.balancer;
    const drawn = [arrow(vertical(frames.clients, from), isBusy ? "flow" : "unused")];
    for (const { name, tier, condition } of state.processes) {
      if (tier !== "app-sidecar" && tier !== "canary-sidecar") {
        continue;
      }
      const share = shares.get(name);
      const to = frames[name];
      const points = bendAt(from.right + 2 * CORNER_PX, from, to);
      // The arrows share their first part, where those in use must lie on top.
      if (isBusy && share !== undefined && share > 0) {
        drawn.push(arrow(points, "flow"));
      } else {
        drawn.unshift(arrow(points, "unused"));
      }
      if (share !== undefined && condition !== "absent") {
        drawn.push(svg("text", { x: to.left - 18, y: to.y - 5 }, `${Math.round(share * 100)} %`));
      }
    }
    return drawn;
  }
}

/**
 * Returns the frame of each box by its name, relative to the picture.
 * @returns {Record<string, Frame>}
 */
function measure() {
  const picture = byId("picture", HTMLElement);
  const origin = picture.getBoundingClientRect();
  /** @type {Record<string, Frame>} */
  const frames = {};
  for (const box of picture.querySelectorAll(".box")) {
    const bounds = box.getBoundingClientRect();
    const left = bounds.left - origin.left;
    const top = bounds.top - origin.top;
    frames[box.getAttribute("data-name") ?? box.id] = {
      left,
      top,
      right: left + bounds.width,
      bottom: top + bounds.height,
      x: Math.round(left + bounds.width / 2),
      y: Math.round(top + bounds.height / 2),
    };
  }
  return frames;
}

/**
 * @param {State} state
 * @param {string} zone
 * @param {Record<string, Frame>} frames
 * @returns {SVGElement[]}
 */
function drawCalls(state, zone, frames) {
  const members = state.processes.filter((process) => process.zone === zone);
  return CALLS.flatMap(({ from, to, route }) => {
    const caller = members.find((process) => process.tier === from);
    const callee = members.find((process) => process.tier === to);
    if (caller === undefined || callee === undefined) {
      return [];
    }
    const kind = canCall(state, caller, callee) ? "calls" : "unused";
    return [arrow(route(frames[caller.name], frames[callee.name]), kind)];
  });
}

/**
 * @param {State} state
 * @param {Process} caller
 * @param {Process} callee
 * @returns {boolean}
 */
function canCall(state, caller, callee) {
  if (callee.tier.startsWith("recommender") && !state.flags.recommendations) {
    return false;
  }
  const upstream = caller.status?.upstreams.find((it) => it.name === callee.name);
  const isAvoided = upstream !== undefined && !isInUse(upstream);
  return isReachable(state, caller) && isReachable(state, callee) && !isAvoided;
}

/**
 * @param {State} state
 * @param {Record<string, Frame>} frames
 * @returns {SVGElement[]}
 */
function drawReplication(state, frames) {
  const primary = findPrimary(state);
  if (primary === undefined) {
    return [];
  }
  const replicas = state.processes.filter(
    (it) => it.tier === "database" && it !== primary && isReachable(state, it),
  );
  const from = frames[primary.name];
  return replicas.map((replica) => {
    const to = frames[replica.name];
    const x = from.right + 2 * CORNER_PX + HEAD_PX;
    const points = [
      { x: from.right, y: from.y },
      { x, y: from.y },
      { x, y: to.y },
      { x: to.right, y: to.y },
    ];
    return arrow(points, "replication");
  });
}

/** @type {Route} */
function sideways(from, to) {
  if (to.left < from.left) {
    return [
      { x: from.left, y: from.y },
      { x: to.right, y: to.y },
    ];
  }
  return bendAt(from.right + 1.5 * CORNER_PX, from, to);
}

/** @type {Route} */
function vertical(from, to) {
  const isDownward = to.top > from.top;
  return [
    { x: from.x, y: isDownward ? from.bottom : from.top },
    { x: from.x, y: isDownward ? to.top : to.bottom },
  ];
}

/** @type {Route} */
function upAndRight(from, to) {
  const x = from.right - CORNER_PX;
  return [
    { x, y: from.top },
    { x, y: to.y },
    { x: to.left, y: to.y },
  ];
}

/**
 * Passes below the box between `from` and `to`.
 * @type {Route}
 */
function belowTheRow(from, to) {
  const x = from.right + 1.5 * CORNER_PX;
  const y = from.bottom + CORNER_PX;
  const entry = { x: to.left, y: to.bottom - CORNER_PX };
  const rise = entry.x - 2 * CORNER_PX;
  return [
    { x: from.right, y: from.y },
    { x, y: from.y },
    { x, y },
    { x: rise, y },
    { x: rise, y: entry.y },
    entry,
  ];
}

/**
 * Returns a route to the right that changes its height at `x`.
 * @param {number} x
 * @param {Frame} from
 * @param {Frame} to
 * @returns {Point[]}
 */
function bendAt(x, from, to) {
  return [
    { x: from.right, y: from.y },
    { x, y: from.y },
    { x, y: to.y },
    { x: to.left, y: to.y },
  ];
}

/**
 * Returns a line through `points` with round corners, and with a head at the last point.
 * @param {Point[]} points
 * @param {"flow" | "calls" | "replication" | "unused"} kind
 * @returns {SVGElement}
 */
function arrow(points, kind) {
  let line = `M${points[0].x},${points[0].y}`;
  for (let index = 1; index < points.length - 1; index += 1) {
    const corner = points[index];
    const start = toward(corner, points[index - 1], CORNER_PX);
    const end = toward(corner, points[index + 1], CORNER_PX);
    line += `L${start.x},${start.y}Q${corner.x},${corner.y} ${end.x},${end.y}`;
  }
  const tip = points[points.length - 1];
  const base = toward(tip, points[points.length - 2], HEAD_PX);
  const wing = { x: (tip.y - base.y) * 0.6, y: (base.x - tip.x) * 0.6 };
  const head = [
    `${tip.x},${tip.y}`,
    `${base.x + wing.x},${base.y + wing.y}`,
    `${base.x - wing.x},${base.y - wing.y}`,
  ];
  return svg(
    "g",
    { class: kind },
    svg("path", { d: `${line}L${base.x},${base.y}` }),
    svg("polygon", { points: head.join(" ") }),
  );
}

/**
 * Returns the point at `distance` on the way to `to`, but at most half-way.
 * @param {Point} from
 * @param {Point} to
 * @param {number} distance
 * @returns {Point}
 */
function toward(from, to, distance) {
  const fraction = Math.min(0.5, distance / Math.hypot(to.x - from.x, to.y - from.y));
  return { x: from.x + (to.x - from.x) * fraction, y: from.y + (to.y - from.y) * fraction };
}
