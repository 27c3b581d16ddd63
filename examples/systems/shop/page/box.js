// The box of one process in the picture.

/** @import { Process, State, Status } from "./api.js" */
/** @import { Objection } from "./health.js" */

import { html, setChildren, setText } from "./dom.js";
import { formatLag } from "./format.js";
import { linkOf, objectionsTo } from "./health.js";

const CONDITIONS = {
  up: "up",
  silent: "no answer",
  suspended: "suspended",
  killed: "killed",
  failed: "failed",
  absent: "not started",
};

export const LINKS = { normal: "", slow: "slow", cut: "cut off" };

export class Box {
  #button;
  #role = html("span", { class: "role" });
  #summary = html("span", { class: "summary" });
  #badges = html("span", { class: "badges" });

  /**
   * @param {Process} process
   * @param {() => void} onSelect
   */
  constructor(process, onSelect) {
    this.#button = html(
      "button",
      { type: "button", class: "face" },
      html("span", { class: "name" }, process.name),
      html("span", { class: "state" }, html("span", { class: "lamp" }), this.#role, this.#summary),
      this.#badges,
    );
    this.#button.addEventListener("click", onSelect);
    const label = `The pattern of ${process.name} in the book`;
    const href = `/book/${encodeURIComponent(process.book)}`;
    this.element = html(
      "div",
      { class: "box", "data-name": process.name, "data-tier": process.tier },
      this.#button,
      html("a", { class: "help", href, target: "_blank", title: label, "aria-label": label }, "?"),
    );
  }

  /**
   * @param {State} state
   * @param {Process} process
   * @param {boolean} isSelected
   * @returns {void}
   */
  update(state, process, isSelected) {
    const role = process.condition === "up" ? (process.status?.role ?? "") : "";
    const isStarted = process.condition !== "absent";
    const link = isStarted ? linkOf(state, process) : "normal";
    this.element.dataset.condition = process.condition;
    this.element.dataset.link = link;
    this.element.dataset.role = role;
    this.#button.setAttribute("aria-pressed", String(isSelected));
    setText(this.#role, role);
    setText(this.#summary, summarize(process, LINKS[link]));
    const objections = isStarted ? objectionsTo(state, process.name) : [];
    setChildren(this.#badges, objections.map(badgeOf));
  }
}

/**
 * Returns the words after the role.
 * @param {Process} process
 * @param {string} link
 * @returns {string}
 */
function summarize({ tier, condition, status }, link) {
  if (condition !== "up" || status === null) {
    return [CONDITIONS[condition], link].filter(Boolean).join(", ");
  }
  // A primary lags only if it has lost the contact to the others.
  const isCurrentPrimary = status.role === "primary" && (status.lag_ms ?? 0) < 1000;
  const lag = status.lag_ms === null || isCurrentPrimary ? "" : `lag ${formatLag(status.lag_ms)}`;
  const summary = [link || mainFact(tier, status), lag].filter(Boolean).join(", ");
  return summary === "" && status.role === null ? CONDITIONS.up : summary;
}

/**
 * Returns the one fact for which a box has room, or "".
 * @param {string} tier
 * @param {Status} status
 * @returns {string}
 */
function mainFact(tier, { facts }) {
  if (tier === "cache") {
    const hits = Number(facts["cache hits"]);
    const reads = hits + Number(facts["cache misses"]);
    return reads > 0 ? `${Math.round((100 * hits) / reads)} % hits` : "";
  }
  if (tier === "worker" && "shipped" in facts) {
    return `${facts.shipped} shipped`;
  }
  return "";
}

/**
 * @param {Objection} objection
 * @returns {HTMLElement}
 */
function badgeOf({ text, callers, callerCount }) {
  const label = callerCount > 1 ? `${text} ${callers.length}/${callerCount}` : text;
  const title = `${text} at ${callers.join(", ")}`;
  return html("span", { class: "badge", "data-objection": text, title }, label);
}
