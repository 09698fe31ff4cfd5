/** Prints results as text or as JSON. */

export function printJson(bench, comparisons) {
  for (const { case: name, allocatedBytes, messages, ...comparison } of comparisons) {
    const { unit, value, baseline, ratio, target, reached } = comparison;
    const line = {
      bench,
      case: name,
      unit,
      value: rounded(value),
      baseline: rounded(baseline),
      ratio: rounded(ratio),
      target,
      reached,
      allocatedBytes: allocatedBytes && rounded(allocatedBytes),
      messages: messages && rounded(messages),
    };
    console.log(JSON.stringify(line));
  }
}

export function printTable(comparisons) {
  const rows = [
    ["case", "value", "baseline", "unit", "ratio", "min..max", "target", "", "", ""],
    ...comparisons.map(
      ({
        case: name,
        unit,
        value,
        baseline,
        ratio,
        ratioMin,
        ratioMax,
        target,
        atMost,
        reached,
        allocatedBytes,
        messages,
      }) => [
        name,
        figure(value),
        figure(baseline),
        unit,
        ratio.toFixed(2),
        `${ratioMin.toFixed(2)}..${ratioMax.toFixed(2)}`,
        target === null ? "" : `${atMost ? "<=" : ">="} ${target}`,
        reached === null ? "" : reached ? "reached" : "MISSED",
        allocatedBytes === undefined ? "" : `${figure(allocatedBytes)} B allocated`,
        messages === undefined ? "" : `${figure(messages)} messages`,
      ],
    ),
  ];
  printColumns(rows, [0, 3]);
}

/** @type {(rows: string[][], leftAligned: number[]) => void} */
export function printColumns(rows, leftAligned) {
  const widths = rows[0].map((_, column) => Math.max(...rows.map((row) => row[column].length)));
  for (const row of rows) {
    const cells = row.map((cell, column) =>
      leftAligned.includes(column) ? cell.padEnd(widths[column]) : cell.padStart(widths[column]),
    );
    console.log(cells.join("  ").trimEnd());
  }
}

export function figure(number) {
  return number >= 1000 ? Math.round(number).toLocaleString("en-US") : number.toPrecision(3);
}

/** Four digits: more would claim to know more than was measured. */
export function rounded(number) {
  return Number(number.toPrecision(4));
}
