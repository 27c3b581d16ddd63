// Polls the console, passes each state to the parts of the page, and reports failed requests.

/** @import { Action, State } from "./api.js" */

import { fetchState, postAction } from "./api.js";
import { Arrows } from "./arrows.js";
import { byId, setText } from "./dom.js";
import { FaultControls } from "./faults.js";
import { showJournal } from "./journal.js";
import { Picture } from "./picture.js";
import { drawPlots } from "./plots.js";
import { TrafficControls } from "./traffic.js";

/** The console finishes a sample each second, but conditions and roles change in between. */
const POLL_MS = 500;

const faults = new FaultControls(act, render);
const traffic = new TrafficControls(act);
const picture = new Picture((target) => faults.select(target));
const arrows = new Arrows();
const error = byId("error", HTMLElement);

/** @type {State | undefined} */
let state;

/** @returns {void} */
function render() {
  if (state === undefined) {
    return;
  }
  faults.update(state);
  traffic.update(state);
  picture.update(state, faults.target);
  showJournal(state);
  // These two measure the page, so they come last.
  arrows.update(state);
  drawPlots(state);
}

/**
 * Sends `action`, and shows the reason if it fails.
 * @param {Action} action
 * @returns {Promise<void>}
 */
async function act(action) {
  error.hidden = true;
  try {
    await postAction(action);
  } catch (failure) {
    error.hidden = false;
    const text = `The action "${action.action}" failed: ${messageOf(failure)}`;
    byId("error-text", HTMLElement).textContent = text;
  }
}

/** @returns {Promise<void>} */
async function poll() {
  const connection = byId("connection", HTMLElement);
  try {
    state = await fetchState();
    document.body.classList.remove("lost");
    setText(connection, "live");
  } catch (failure) {
    document.body.classList.add("lost");
    setText(connection, `Not live: ${messageOf(failure)}. Retrying.`);
  }
  setTimeout(poll, POLL_MS);
  render();
}

/**
 * @param {unknown} failure
 * @returns {string}
 */
function messageOf(failure) {
  return failure instanceof Error ? failure.message : String(failure);
}

byId("error-close", HTMLElement).addEventListener("click", () => {
  error.hidden = true;
});
window.addEventListener("resize", render);
poll();
