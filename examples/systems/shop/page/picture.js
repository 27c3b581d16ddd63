// The zones and their boxes. Each is created once and then changed in place, so that a button
// keeps its focus and stays under the pointer. picture.css gives each tier its place in a zone.

/** @import { Process, State } from "./api.js" */

import { Box, LINKS } from "./box.js";
import { byId, html, setText } from "./dom.js";

/**
 * @typedef {object} ZoneFrame
 * @property {HTMLElement} element
 * @property {HTMLButtonElement} button
 * @property {HTMLElement} summary
 */

export class Picture {
  /** @type {Map<string, ZoneFrame>} */
  #zones = new Map();
  /** @type {Map<string, Box>} */
  #boxes = new Map();
  #onSelect;

  /** @param {(target: string) => void} onSelect */
  constructor(onSelect) {
    this.#onSelect = onSelect;
  }

  /**
   * @param {State} state
   * @param {string} target The selected process, tier or zone.
   * @returns {void}
   */
  update(state, target) {
    setText(byId("clients-rate", HTMLElement), `${state.rate} requests/s`);
    for (const zone of state.zones) {
      const frame = this.#zones.get(zone.name) ?? this.#addZone(zone.name);
      const members = state.processes.filter((process) => process.zone === zone.name);
      const fault = commonFault(members);
      frame.element.dataset.fault = fault;
      frame.element.dataset.link = zone.link;
      frame.button.setAttribute("aria-pressed", String(target === `zone-${zone.name}`));
      setText(frame.summary, [fault, LINKS[zone.link]].filter(Boolean).join(", "));
    }
    for (const process of state.processes) {
      const box = this.#boxes.get(process.name) ?? this.#addBox(process);
      box.update(state, process, target === process.name || target === process.tier);
    }
  }

  /**
   * @param {string} name
   * @returns {ZoneFrame}
   */
  #addZone(name) {
    const button = html("button", { type: "button" }, `Zone ${name}`);
    button.addEventListener("click", () => this.#onSelect(`zone-${name}`));
    const summary = html("span", { class: "summary" });
    const label = html("div", { class: "zone-label" }, button, summary);
    const element = html("div", { class: "zone", "data-zone": name }, label);
    byId("arrows", SVGSVGElement).before(element);
    const frame = { element, button, summary };
    this.#zones.set(name, frame);
    return frame;
  }

  /**
   * @param {Process} process
   * @returns {Box}
   */
  #addBox(process) {
    const box = new Box(process, () => this.#onSelect(process.name));
    const zone = process.zone === null ? undefined : this.#zones.get(process.zone);
    (zone?.element ?? byId("front", HTMLElement)).append(box.element);
    this.#boxes.set(process.name, box);
    return box;
  }
}

/**
 * Returns "killed" or "suspended" if that holds for all started processes, and otherwise "".
 * @param {Process[]} processes
 * @returns {string}
 */
function commonFault(processes) {
  const started = processes.filter((process) => process.condition !== "absent");
  const faults = ["killed", "suspended"];
  return faults.find((fault) => started.every((it) => it.condition === fault)) ?? "";
}
