// @ts-check
/** The key browser's tables and values. */
import { Component } from "preact";
import * as format from "./format.js";
import { html } from "./html.js";
import { hexDump, indented, visible } from "./value-text.js";

/** @typedef {import("../../http/keys/browse.ts").KeySummary} KeySummary */
/** @typedef {import("../../http/keys/excerpt.ts").Excerpt} Excerpt */

const listedCharsMax = 160;

/** @type {[string, (entry: KeySummary) => string][]} */
const facts = [
  ["Type", ({ type }) => type],
  ["Size", ({ size_bytes }) => format.bytes(size_bytes)],
  ["TTL", ({ ttl_seconds }) => (ttl_seconds === null ? "none" : format.duration(ttl_seconds))],
  ["Tags", ({ tags }) => tags.map(visible).join(", ") || "–"],
  ["Owner", ({ owner }) => owner],
];

/** @type {Record<string, string>} */
const memberLabels = { hash: "Field", list: "Index", zset: "Score" };

/** @param {{ rows: KeySummary[], selected?: string, open: (id: string) => void }} props */
export function KeyTable({ rows, selected, open }) {
  return html`<table>
    <thead><tr><th scope="col">Key</th>${facts.map(([name]) => html`<th scope="col">${name}</th>`)}</tr></thead>
    <tbody>
      ${rows.map(
        (row) => html`<tr key=${row.id} class=${row.id === selected ? "selected" : ""}>
          <th scope="row"><button type="button" class="data" onClick=${() => open(row.id)}>${shortened(visible(row.key))}</button></th>
          ${facts.map(([name, text]) => html`<td data-name=${name}>${shortened(text(row))}</td>`)}
        </tr>`,
      )}
    </tbody>
  </table>`;
}

/** @param {{ entry: import("../../http/keys/browse.ts").ValuePage }} props */
export function KeyFacts({ entry }) {
  return html`<h3 class="data">${visible(entry.key)}</h3>
    <dl>
      ${facts.map(([name, text]) => html`<div><dt>${name}</dt><dd>${text(entry)}</dd></div>`)}
      ${entry.length !== undefined && html`<div><dt>Length</dt><dd>${entry.length.toLocaleString("en")}</dd></div>`}
    </dl>`;
}

/** @extends {Component<{ value: Excerpt }>} */
export class StringValue extends Component {
  /** The page redraws with every sample. @override @param {{ value: Excerpt }} next */
  shouldComponentUpdate(next) {
    return next.value !== this.props.value;
  }

  render() {
    const { value } = this.props;
    const text = value.encoding === "hex" ? hexDump(value.data) : indented(value.data);
    return html`${remark(value)}<pre class="data" tabindex="0">${text}</pre>`;
  }
}

/** @param {{ type: string, members: import("../../http/keys/browse.ts").Member[] }} props */
export function MemberTable({ type, members }) {
  const label = memberLabels[type];
  const cell = (/** @type {Excerpt} */ part) => html`${remark(part)}<div class="data">${part.data}</div>`;
  return html`<table>
    <thead><tr>${label && html`<th scope="col">${label}</th>`}<th scope="col">Value</th></tr></thead>
    <tbody>
      ${members.map(
        ({ field, index, score, value }) => html`<tr>
          ${label && html`<th scope="row">${field ? cell(field) : (index ?? score)}</th>`}
          <td>${cell(value)}</td>
        </tr>`,
      )}
    </tbody>
  </table>`;
}

/** @param {Excerpt} excerpt */
function remark({ encoding, truncated, size_bytes }) {
  return html`${encoding === "hex" && html`<small>Binary, shown as hex. </small>`}
    ${truncated && html`<small>Truncated: the whole value has ${format.bytes(size_bytes)}.</small>`}`;
}

/** @param {string} text */
function shortened(text) {
  return text.length > listedCharsMax
    ? `${text.slice(0, listedCharsMax / 2)}…${text.slice(-listedCharsMax / 2)}`
    : text;
}
