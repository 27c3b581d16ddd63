// The controls that break and heal a target, and the details of that target.

/** @import { Action, Process, State } from "./api.js" */

import { byId, html, setChildren, setText } from "./dom.js";
import { formatLag } from "./format.js";
import { findPrimary, linkOf, objectionsTo } from "./health.js";
import { hintFor } from "./hints.js";

export class FaultControls {
  #select = byId("target", HTMLSelectElement);
  /** @type {string | undefined} */
  #primary;
  /** The target for which the hint was written. */
  #hinted = "";
  #onSelect;

  /**
   * @param {(action: Action) => Promise<void>} act
   * @param {() => void} onSelect
   */
  constructor(act, onSelect) {
    this.#onSelect = onSelect;
    this.#select.addEventListener("change", onSelect);
    for (const button of document.querySelectorAll("[data-fault]")) {
      const action = button.getAttribute("data-fault") ?? "";
      button.addEventListener("click", () => act({ action, target: this.target }));
    }
    byId("heal-all", HTMLElement).addEventListener("click", () => {
      act({ action: "heal", target: "all" });
    });
    byId("kill-primary", HTMLElement).addEventListener("click", () => {
      if (this.#primary !== undefined) {
        this.select(this.#primary);
        act({ action: "kill", target: this.target });
      }
    });
  }

  /** @returns {string} */
  get target() {
    return this.#select.value;
  }

  /**
   * @param {string} target
   * @returns {void}
   */
  select(target) {
    this.#select.value = target;
    this.#onSelect();
  }

  /**
   * @param {State} state
   * @returns {void}
   */
  update(state) {
    // The targets never change, and new options would close the open list.
    if (this.#select.length === 0) {
      this.#select.append(...targetGroups(state));
    }
    this.#primary = findPrimary(state)?.name;
    // The attribute `disabled` would take the focus from the button right after its click.
    byId("kill-primary", HTMLElement).setAttribute("aria-disabled", String(!this.#primary));
    // A killed primary has no role, but its hint still explains what follows.
    const isMute = state.processes.some((it) => it.name === this.target && it.condition !== "up");
    if (!isMute || this.#hinted !== this.target) {
      setText(byId("hint", HTMLElement), hintFor(state, this.target));
      this.#hinted = this.target;
    }
    const lines = describe(state, this.target).map((line) => html("li", {}, line));
    setChildren(byId("details", HTMLElement), lines);
  }
}

/**
 * @param {State} state
 * @returns {HTMLOptGroupElement[]}
 */
function targetGroups({ zones, processes }) {
  const names = processes.map((process) => process.name);
  // A tier of one process has the name of that process.
  const tiers = new Set(processes.map((it) => it.tier).filter((tier) => !names.includes(tier)));
  const options = {
    Zones: zones.map((zone) => new Option(`zone ${zone.name}`, `zone-${zone.name}`)),
    Tiers: [...tiers].map((tier) => new Option(`every ${tier}`, tier)),
    Processes: names.sort().map((name) => new Option(name, name)),
  };
  return Object.entries(options).map(([label, group]) => html("optgroup", { label }, ...group));
}

/**
 * @param {State} state
 * @param {string} target
 * @returns {string[]}
 */
function describe(state, target) {
  const process = state.processes.find((it) => it.name === target);
  if (process !== undefined) {
    return describeProcess(state, process);
  }
  const members = state.processes.filter(
    (it) => it.condition !== "absent" && (it.tier === target || `zone-${it.zone}` === target),
  );
  const up = members.filter((member) => member.condition === "up");
  const leaders = up.flatMap(({ name, status }) =>
    status?.role === "primary" || status?.role === "leader" ? [`${name}: ${status.role}`] : [],
  );
  return [`${up.length} of ${members.length} processes are up`, ...leaders];
}

/**
 * @param {State} state
 * @param {Process} process
 * @returns {string[]}
 */
function describeProcess(state, process) {
  const { condition, pid, status } = process;
  const overview = [condition, `link ${linkOf(state, process)}`];
  if (pid !== null) {
    overview.push(`pid ${pid}`);
  }
  if (typeof status?.lag_ms === "number") {
    overview.push(`lag ${formatLag(status.lag_ms)}`);
  }
  const facts = Object.entries(status?.facts ?? {}).map(([name, value]) => `${name} ${value}`);
  const objections = objectionsTo(state, process.name).map(
    ({ text, callers }) => `${text} at ${callers.join(", ")}`,
  );
  return [overview.join(", "), ...objections, facts.join(", ")].filter(Boolean);
}
