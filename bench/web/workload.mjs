/** The data and the limit that the web application and its load generator agree on. */

/** @typedef {{ id: number, about: string }} Row */

export const rowCount = 2_000;
export const ttlSeconds = 3_600;
/** The rate of the paced load. */
export const perSecond = 100;
export const limit = 1_000;
export const windowSeconds = 60;

const fields = { id: 100, name: "Alice", mail: "alice@example.org", roles: ["editor"], about: "" };
const template = { ...fields, about: "x".repeat(300 - JSON.stringify(fields).length) };

/** @type {(id: number) => Row} */
export const rowOf = (id) => ({ ...template, id });
/** @type {(id: number) => string} */
export const keyOf = (id) => `row:${id}`;
/** @type {(id: number) => string} */
export const tagOf = (id) => `tag:${id}`;
