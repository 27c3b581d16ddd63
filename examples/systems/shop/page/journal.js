// The lists of events and of orders.

/** @import { State } from "./api.js" */

import { byId, html, setChildren } from "./dom.js";
import { formatClock } from "./format.js";

/**
 * @param {State} state
 * @returns {void}
 */
export function showJournal(state) {
  const events = state.events.map(({ second, text }) =>
    html("li", {}, html("span", { class: "note" }, formatClock(second)), html("span", {}, text)),
  );
  setChildren(byId("events", HTMLElement), events.reverse());

  const orders = state.orders.map((order) =>
    html(
      "li",
      {},
      html("span", { class: "note" }, `#${order.number}`),
      html("span", { class: "order-state" }, order.state),
      // `bdi` keeps the direction marks of a note from reordering the text around it.
      html("bdi", { title: order.note }, order.note),
    ),
  );
  setChildren(byId("orders", HTMLElement), orders);
}
