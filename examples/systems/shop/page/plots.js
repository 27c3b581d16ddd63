// The plots of goodput and latency, with a mark for each event.

/** @import { Sample, ShopEvent, State } from "./api.js" */

import { byId, setChildren, setText, svg } from "./dom.js";
import { formatClock, formatNumber } from "./format.js";

/** @typedef {Exclude<keyof Sample, "second">} Series Also its CSS class and its legend's id. */

/**
 * @typedef {object} Scale
 * @property {number} first The first second.
 * @property {number} last The last second.
 * @property {(second: number) => number} x
 * @property {(value: number) => number} y
 */

/** @typedef {{ticks: number[], fraction: (value: number) => number}} Axis */

const WINDOW_SECONDS = 120;
const TICK_SECONDS = 30;
const MARGIN_PX = { left: 34, right: 12, top: 16, bottom: 16 };
/** A generous width of a character in a label, to decide which labels have room. */
const CHARACTER_PX = 5.5;
const MAX_LABEL_LENGTH = 32;

/**
 * @param {State} state
 * @returns {void}
 */
export function drawPlots(state) {
  const highest = Math.max(...state.samples.flatMap((it) => [it.offered, it.good, it.failed]));
  const slowest = Math.max(...state.samples.map((sample) => sample.p99_ms ?? 0));
  draw("goodput", state, linearAxis(highest), ["good", "degraded", "offered", "failed"]);
  draw("latency", state, logarithmicAxis(slowest), ["p99_ms", "p50_ms"]);
}

/**
 * @param {number} highest
 * @returns {Axis}
 */
function linearAxis(highest) {
  const leastStep = Math.max((highest * 1.05) / 3, 10);
  const unit = 10 ** Math.floor(Math.log10(leastStep)) / 2;
  const step = unit * Math.ceil(leastStep / unit);
  return { ticks: [0, step, 2 * step, 3 * step], fraction: (value) => value / (3 * step) };
}

/**
 * Latencies differ by a factor of 1000 between a healthy shop and one with timeouts.
 * @param {number} highest
 * @returns {Axis}
 */
function logarithmicAxis(highest) {
  const decades = Math.ceil(Math.log10(Math.max(highest, 100))) + 1;
  const ticks = Array.from({ length: decades + 1 }, (_, decade) => 10 ** decade / 10);
  return { ticks, fraction: (value) => Math.log10(Math.max(value * 10, 1)) / decades };
}

/**
 * @param {string} id
 * @param {State} state
 * @param {Axis} axis
 * @param {Series[]} series Later ones are drawn on top.
 * @returns {void}
 */
function draw(id, state, axis, series) {
  const plot = byId(id, SVGSVGElement);
  const bounds = plot.getBoundingClientRect();
  const width = bounds.width - MARGIN_PX.left - MARGIN_PX.right;
  const height = bounds.height - MARGIN_PX.top - MARGIN_PX.bottom;
  const last = Math.max(state.second, WINDOW_SECONDS);
  const first = last - WINDOW_SECONDS;
  /** @type {Scale} */
  const scale = {
    first,
    last,
    x: (second) => MARGIN_PX.left + ((second - first) / WINDOW_SECONDS) * width,
    y: (value) => MARGIN_PX.top + (1 - axis.fraction(value)) * height,
  };
  const samples = state.samples.filter((sample) => sample.second >= first);
  const events = state.events.filter((event) => event.second >= first);
  setChildren(plot, [
    drawGrid(scale, axis),
    drawMarks(scale, events),
    drawLabels(scale, events),
    ...series.map((name) => drawSeries(scale, samples, name)),
  ]);
  const newest = samples.at(-1);
  plot.dataset.second = String(newest?.second ?? 0);
  for (const name of series) {
    const value = newest ? valueOf(newest, name) : null;
    setText(byId(name, HTMLElement), value === null ? "-" : formatNumber(value));
  }
}

/**
 * Returns null for the latency of a second without answers.
 * @param {Sample} sample
 * @param {Series} name
 * @returns {number | null}
 */
function valueOf(sample, name) {
  return name.endsWith("_ms") && sample[name] === 0 ? null : sample[name];
}

/**
 * @param {Scale} scale
 * @param {Axis} axis
 * @returns {SVGElement}
 */
function drawGrid({ first, last, x, y }, axis) {
  const grid = svg("g", { class: "grid" });
  for (const tick of axis.ticks) {
    const label = tick >= 10000 ? `${tick / 1000}k` : String(tick);
    grid.append(
      svg("path", { d: `M${x(first)},${y(tick)}H${x(last)}` }),
      svg("text", { x: x(first) - 5, y: y(tick) + 3, "text-anchor": "end" }, label),
    );
  }
  const firstTick = Math.ceil(first / TICK_SECONDS) * TICK_SECONDS;
  for (let second = firstTick; second <= last; second += TICK_SECONDS) {
    const place = { x: x(second), y: y(0) + 13, "text-anchor": "middle" };
    grid.append(svg("text", place, formatClock(second)));
  }
  return grid;
}

/**
 * Returns a line and the area below it, with a gap for each second without a value.
 * @param {Scale} scale
 * @param {Sample[]} samples
 * @param {Series} name
 * @returns {SVGElement}
 */
function drawSeries({ x, y }, samples, name) {
  let line = "";
  let isInGap = true;
  for (const sample of samples) {
    const value = valueOf(sample, name);
    if (value !== null) {
      line += `${isInGap ? "M" : "L"}${x(sample.second).toFixed(1)},${y(value).toFixed(1)}`;
    }
    isInGap = value === null;
  }
  const group = svg("g", { class: `series ${name}` }, svg("path", { class: "line", d: line }));
  if (samples.length > 0 && (name === "good" || name === "degraded")) {
    const d = `${line}V${y(0)}H${x(samples[0].second)}Z`;
    group.prepend(svg("path", { class: "area", d }));
  }
  return group;
}

/**
 * Marks each second that has events, with their texts as its tooltip.
 * @param {Scale} scale
 * @param {ShopEvent[]} events
 * @returns {SVGElement}
 */
function drawMarks({ x, y }, events) {
  const group = svg("g", {});
  for (const second of new Set(events.map((event) => event.second))) {
    const texts = events.filter((event) => event.second === second).map((event) => event.text);
    const tooltip = svg("title", {}, [formatClock(second), ...texts].join("\n"));
    const line = svg("path", { d: `M${x(second)},${MARGIN_PX.top}V${y(0)}` });
    const dot = svg("circle", { cx: x(second), cy: MARGIN_PX.top, r: 2 });
    group.append(svg("g", { class: "event" }, tooltip, line, dot));
  }
  return group;
}

/**
 * Labels as many of the reader's actions as have room, the newest first. The other events are
 * their effects, and too many.
 * @param {Scale} scale
 * @param {ShopEvent[]} events
 * @returns {SVGElement}
 */
function drawLabels({ last, x, y }, events) {
  const group = svg("g", { class: "actions" });
  let freeUntil = x(last) + MARGIN_PX.right;
  for (const { second, text } of events.filter((event) => event.is_action).reverse()) {
    const label = text.length > MAX_LABEL_LENGTH ? `${text.slice(0, MAX_LABEL_LENGTH)}...` : text;
    const width = label.length * CHARACTER_PX;
    const left = Math.max(0, Math.min(x(second) - width / 2, freeUntil - width));
    // A label may give way to a newer one only as long as it stays above its mark.
    if (left + width >= x(second) && left + width <= freeUntil) {
      group.append(
        svg("path", { d: `M${x(second)},${MARGIN_PX.top - 4}V${y(0)}` }),
        svg("text", { x: left + width / 2, y: MARGIN_PX.top - 6 }, label),
      );
      freeUntil = left - CHARACTER_PX;
    }
  }
  return group;
}
