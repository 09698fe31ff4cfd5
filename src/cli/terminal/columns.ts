/** Aligns text in columns. */

export interface Column {
  /** Default: that of the widest cell. */
  readonly width?: number;
  readonly right?: boolean;
}

/** One line per row, with two spaces between cells. Cells beyond `columns` aren't padded. */
export function alignColumns(rows: readonly (readonly string[])[], columns: readonly Column[]): string[] {
  const widths = columns.map(
    ({ width }, i) => width ?? rows.reduce((widest, row) => Math.max(widest, row[i]!.length), 0),
  );
  const pad = (cell: string, i: number): string =>
    columns[i]?.right === true ? cell.padStart(widths[i]!) : cell.padEnd(widths[i] ?? 0);
  return rows.map((row) => row.map(pad).join("  "));
}

export type Fact = readonly [name: string, value: string];

export function factLine([name, value]: Fact): string {
  return `${name.padEnd(16)}${value}`;
}
