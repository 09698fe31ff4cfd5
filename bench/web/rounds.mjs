/** Rounds of deployments that run one at a time. */
import { say } from "../support/progress.mjs";

/** @typedef {Record<string, number>} Figures */

/**
 * Resolves with each run's figures, one set a round. Every other round is reversed, so that no run is always first.
 *
 * @param {Record<string, (title: string) => Promise<Figures>>} runs By title.
 * @param {number} rounds
 * @returns {Promise<Record<string, Figures[]>>}
 */
export async function inRounds(runs, rounds) {
  const titles = Object.keys(runs);
  const measured = Object.fromEntries(titles.map((title) => [title, []]));
  for (let round = 0; round < rounds; round++) {
    for (const title of round % 2 === 0 ? titles : titles.toReversed()) {
      const figures = await runs[title](title);
      sayFigures(title, figures);
      measured[title].push(figures);
    }
  }
  return measured;
}

/** @type {(title: string, figures: Figures) => void} */
export function sayFigures(title, figures) {
  const texts = Object.entries(figures).map(([name, value]) => `${name} ${Number(value.toPrecision(3))}`);
  say(`${title}: ${texts.join(", ")}`);
}
