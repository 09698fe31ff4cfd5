// @ts-check
/** The ring diagram's text: the summary in its centre, and the descriptions for screen readers. */
import * as format from "./format.js";
import { livingIds, loadOf } from "./model.js";

/** @typedef {import("./model.js").Model} Model */
/** @typedef {import("./selection.js").Selection} Selection */

/** @param {Model} model @param {number} p */
export function describePartition(model, p) {
  const row = model.rows[p];
  if (row === undefined) return "none";
  const [first, last] = slotsOf(p, model.rows.length);
  const parts = [
    `partition ${p}`,
    `slots ${first} to ${last}`,
    row.owner === "" ? "no owner" : `owner ${row.owner}`,
  ];
  if (row.backups.length > 0) parts.push(`replicas on ${row.backups.join(", ")}`);
  if (row.incoming !== "") parts.push(`moving to ${row.incoming}`);
  if (model.onDisks().length > 0) parts.push(disksOf(model, row));
  return parts.join(", ");
}

/** @param {Model} model @param {import("./model.js").Row} row */
function disksOf(model, row) {
  const nodes = model.disksOf(row);
  return nodes.length === 0
    ? "not on disk"
    : `on the disk${nodes.length === 1 ? "" : "s"} of ${nodes.join(", ")}`;
}

/** @param {number} p @param {number} total @returns {[number, number]} */
function slotsOf(p, total) {
  return [Math.ceil((p * 16_384) / total), Math.ceil(((p + 1) * 16_384) / total) - 1];
}

/**
 * The text in the centre, which describes the selection or else the whole cluster.
 * @param {Model} model @param {Selection} selection
 */
export function middleOf(model, { node, partition }) {
  const row = model.rows[partition];
  if (partition >= 0 && row !== undefined) {
    const [first, last] = slotsOf(partition, model.rows.length);
    const lines = [
      line("small", `slots ${first} – ${last}`),
      line("small", row.owner === "" ? "no owner" : `owner ${row.owner}`),
      line("small", row.backups.length === 0 ? "no replica" : `replica ${row.backups.join(", ")}`),
    ];
    if (row.incoming !== "") lines.push(line("small", `moving to ${row.incoming}`));
    if (model.onDisks().length > 0) lines.push(line("small", disksOf(model, row)));
    return [line("large", `partition ${partition}`), ...lines];
  }
  if (node !== "") {
    const sample = model.samples[node];
    const { owned, copies } = model.holdings(node);
    return [
      line("large", format.nodeName(node)),
      line("small", `owns ${owned}, holds ${copies} replicas`),
      line("small", sample === undefined ? "not responding" : `${format.count(loadOf(sample))} operations/s`),
      line(
        "small",
        sample === undefined
          ? ""
          : `${format.bytes(sample.memory_bytes)} of ${format.bytes(sample.memory_max_bytes)}`,
      ),
    ];
  }
  const living = livingIds(model.members);
  const operations = Object.values(model.samples).reduce((sum, sample) => sum + (loadOf(sample) ?? 0), 0);
  return [
    line("large", format.count(operations)),
    line("small", "operations/s"),
    line("small", `${format.plural(living.size, "node")}, ${format.plural(model.rows.length, "partition")}`),
    line("small", `epoch ${model.epoch}`),
  ];
}

/** @param {string} className @param {string} text */
function line(className, text) {
  const element = document.createElement("div");
  element.className = className;
  element.textContent = text;
  return element;
}
