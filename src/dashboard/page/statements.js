// @ts-check
/** The busiest SQL statements of the applications that have attached a query cache. */
import * as format from "./format.js";
import { html } from "./html.js";
import { visible } from "./value-text.js";

/** @typedef {import("../../telemetry/metrics/query-metrics.ts").StatementStatus} Statement */

/** @type {[name: string, text: (statement: Statement) => string][]} */
const columns = [
  ["Calls", ({ calls }) => calls.toLocaleString("en")],
  ["Hit rate", ({ hit_rate }) => format.percent(hit_rate)],
  ["Time saved", ({ saved_ms }) => format.duration(saved_ms / 1_000)],
  ["Tables", ({ tables }) => tables.join(", ") || "–"],
  ["Not cached", ({ reason }) => reason ?? "–"],
];

/** @param {{ statements: readonly Statement[] }} props */
export function StatementTable({ statements }) {
  return html`
    <h2>SQL statements <small>the busiest of all running processes</small></h2>
    <div class="scroll" tabindex="0" role="region" aria-label="Table of SQL statements">
      <table id="statements">
        <thead>
          <tr><th scope="col">Statement</th>${columns.map(([name]) => html`<th scope="col">${name}</th>`)}</tr>
        </thead>
        <tbody>
          ${statements.map(
            (row) => html`<tr key=${row.statement}>
              <th scope="row"><code>${visible(row.statement.replace(/\s+/g, " "))}</code></th>
              ${columns.map(([name, text]) => html`<td data-name=${name}>${visible(text(row))}</td>`)}
            </tr>`,
          )}
        </tbody>
      </table>
    </div>
  `;
}
