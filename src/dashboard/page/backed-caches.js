// @ts-check
/** The unsaved entries of backed caches, summed over their owners. */
import * as format from "./format.js";
import { html } from "./html.js";
import { visible } from "./value-text.js";

/** @typedef {import("./model.js").Samples} Samples */
/** @typedef {import("../../reports/report.ts").BackedCacheStatus} Status */

/** @type {[string, (parts: Status[]) => unknown][]} */
const columns = [
  ["Unsaved entries", (parts) => format.count(parts.reduce((sum, one) => sum + one.unsaved_entries, 0))],
  [
    "Oldest",
    (parts) => format.duration(parts.reduce((max, one) => Math.max(max, one.oldest_unsaved_seconds), 0)),
  ],
  ["Last error", lastErrorOf],
];

/** @param {Status[]} parts */
function lastErrorOf(parts) {
  const [last] = parts.flatMap((one) => one.last_error ?? []).sort((a, b) => b.at_ms - a.at_ms);
  return last === undefined
    ? "–"
    : `${format.clock(last.at_ms)}, key ${visible(last.key)}: ${visible(last.message)}`;
}

/** Renders nothing while all entries are saved. @param {{ samples: Samples }} props */
export function BackedCacheTable({ samples }) {
  const all = Object.values(samples).flatMap((sample) => sample.backed_caches ?? []);
  const names = [...new Set(all.map(({ name }) => name))].sort();
  if (names.length === 0) return null;
  return html`
    <h2>Backed caches <small>writes that the database may not have yet</small></h2>
    <div class="scroll" tabindex="0" role="region" aria-label="Table of backed caches">
      <table id="backed-caches">
        <thead>
          <tr><th scope="col">Name</th>${columns.map(([title]) => html`<th scope="col">${title}</th>`)}</tr>
        </thead>
        <tbody>
          ${names.map(
            (name) => html`<tr key=${name}>
              <th scope="row">${visible(name)}</th>
              ${columns.map(([title, cell]) => html`<td data-name=${title}>${cell(all.filter((one) => one.name === name))}</td>`)}
            </tr>`,
          )}
        </tbody>
      </table>
    </div>
  `;
}
