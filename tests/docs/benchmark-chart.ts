/** Draws the ratios of web requests as bars on a logarithmic axis, so that half as good is as long as twice as good. */
import { isMeasured, ratioOf, ratioText, webColumns, webRows } from "./benchmark-tables.ts";

/** Narrow enough to be legible on a phone. */
const width = 440;
const axisX = 275;
const barLengthMax = 125;
const lineHeight = 22;

function text(x: number, y: number, content: string, attributes = ""): string {
  return `<text x="${x}" y="${y}"${attributes && ` ${attributes}`}>${content}</text>`;
}

function bar(y: number, label: string, ratio: number, scale: number): string[] {
  const length = Math.round(Math.abs(Math.log(ratio)) * scale);
  const [x, fill] = ratio >= 1 ? [axisX, "#0969da"] : [axisX - length, "#bc4c00"];
  return [
    text(16, y, label),
    `<rect x="${x}" y="${y - 13}" width="${length}" height="16" fill="${fill}"/>`,
    `<path d="M${axisX} ${y - 16}v${lineHeight}" stroke="#59636e"/>`,
    ratio >= 1
      ? text(x + length + 5, y, ratioText(ratio))
      : text(x - 5, y, ratioText(ratio), 'text-anchor="end"'),
  ];
}

export function chart(): string {
  const groups = Object.entries(webRows).map(([title, row]) => ({
    title,
    bars: Object.entries(webColumns)
      .filter(([, column]) => isMeasured(row, column))
      .map(([label, column]) => ({ label, ratio: ratioOf("web", `${row} ${column}`) })),
  }));
  const scale =
    barLengthMax /
    Math.max(...groups.flatMap(({ bars }) => bars.map(({ ratio }) => Math.abs(Math.log(ratio)))));
  const topOf = (group: number): number =>
    groups.slice(0, group).reduce((top, { bars }) => top + (bars.length + 1.5) * lineHeight, 56);
  const height = topOf(groups.length) - 16;
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${width}" height="${height}" viewBox="0 0 ${width} ${height}" font-family="sans-serif" font-size="14" fill="#1f2328">`,
    "<title>Web requests with ringcache, relative to Redis or bentocache</title>",
    '<rect width="100%" height="100%" rx="8" fill="#f6f8fa"/>',
    text(axisX - 8, 26, "The baseline is better", 'text-anchor="end" fill="#bc4c00"'),
    text(axisX + 8, 26, "ringcache is better", 'fill="#0969da"'),
    ...groups.flatMap(({ title, bars }, i) => [
      text(16, topOf(i), title, 'font-weight="bold"'),
      ...bars.flatMap(({ label, ratio }, j) => bar(topOf(i) + (j + 1) * lineHeight, label, ratio, scale)),
    ]),
    "</svg>\n",
  ].join("\n");
}
