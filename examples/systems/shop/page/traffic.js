// The controls for the canary, the fault injection, the load and the flag.

/** @import { Action, State } from "./api.js" */

import { byId, setText } from "./dom.js";

export class TrafficControls {
  /**
   * The value that the console last reported for each field, by its id.
   * @type {Map<string, number | boolean>}
   */
  #reported = new Map();

  /** @param {(action: Action) => Promise<void>} act */
  constructor(act) {
    const canary = () => ({
      action: "canary",
      percent: field("canary-percent").valueAsNumber,
      is_failing: field("canary-failing").checked,
      is_sticky: field("canary-sticky").checked,
    });
    onSubmit("canary", () => act(canary()));
    byId("canary-end", HTMLElement).addEventListener("click", () => {
      act({ ...canary(), percent: 0 });
    });
    onSubmit("injection", () => {
      act({
        action: "inject",
        delay_ms: field("delay-ms").valueAsNumber,
        delay_percent: field("delay-percent").valueAsNumber,
        abort_percent: field("abort-percent").valueAsNumber,
      });
    });
    onSubmit("load", () => act({ action: "rate", rate: field("rate").valueAsNumber }));
    field("flag").addEventListener("change", async () => {
      await act({ action: "flag", name: "recommendations", is_on: field("flag").checked });
      // The next report corrects the checkbox if the action has failed.
      this.#reported.delete("flag");
    });
  }

  /**
   * @param {State} state
   * @returns {void}
   */
  update(state) {
    this.#follow("rate", state.rate);
    this.#follow("flag", state.flags.recommendations);
    this.#follow("delay-ms", state.injection.delay_ms);
    this.#follow("delay-percent", state.injection.delay_percent);
    this.#follow("abort-percent", state.injection.abort_percent);
    if (state.canary !== null) {
      this.#follow("canary-percent", state.canary.percent);
      this.#follow("canary-failing", state.canary.is_failing);
      this.#follow("canary-sticky", state.canary.is_sticky);
    }
    setText(byId("canary-state", HTMLElement), describeCanary(state));
    setText(byId("injection-state", HTMLElement), describeInjection(state));
  }

  /**
   * Writes only changes into a field, so that a refresh does not overwrite the reader's input.
   * @param {string} id
   * @param {number | boolean} value
   * @returns {void}
   */
  #follow(id, value) {
    if (this.#reported.get(id) === value) {
      return;
    }
    this.#reported.set(id, value);
    if (typeof value === "boolean") {
      field(id).checked = value;
    } else {
      field(id).valueAsNumber = value;
    }
  }
}

/**
 * @param {string} id
 * @returns {HTMLInputElement}
 */
function field(id) {
  return byId(id, HTMLInputElement);
}

/**
 * @param {string} id
 * @param {() => void} submit
 * @returns {void}
 */
function onSubmit(id, submit) {
  byId(id, HTMLFormElement).addEventListener("submit", (event) => {
    event.preventDefault();
    submit();
  });
}

/**
 * @param {State} state
 * @returns {string}
 */
function describeCanary({ canary, ejection }) {
  if (canary === null) {
    return "not started";
  }
  if (ejection?.name === "canary-sidecar") {
    return `ejected after ${ejection.reached} of ${ejection.requests} requests`;
  }
  return `runs at ${canary.percent} %`;
}

/**
 * @param {State} state
 * @returns {string}
 */
function describeInjection({ injection }) {
  const isDelaying = injection.delay_ms > 0 && injection.delay_percent > 0;
  return isDelaying || injection.abort_percent > 0 ? "active" : "off";
}
