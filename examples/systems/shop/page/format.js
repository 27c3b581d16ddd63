// Writes numbers for the reader.

/**
 * Returns the time since the start of the shop as `2:05`.
 * @param {number} second
 * @returns {string}
 */
export function formatClock(second) {
  return `${Math.floor(second / 60)}:${String(second % 60).padStart(2, "0")}`;
}

/**
 * @param {number} milliseconds
 * @returns {string}
 */
export function formatLag(milliseconds) {
  if (milliseconds < 1000) {
    return `${Math.round(milliseconds)} ms`;
  }
  return `${formatNumber(milliseconds / 1000)} s`;
}

/**
 * Returns `value` with one decimal if it is below 10, and otherwise with none.
 * @param {number} value
 * @returns {string}
 */
export function formatNumber(value) {
  return String(value < 10 ? Math.round(value * 10) / 10 : Math.round(value));
}
