// @ts-check
/**
 * Reduces `pg` to its JavaScript client. The rest refers to optional packages (`pg-native`, `pg-cloudflare`), which an
 * application's bundler would try to resolve.
 */

/** @type {Record<string, string>} */
const replacements = {
  pg: `export { default as Client } from "pg/lib/client.js";`,
  // ringcache passes its own socket.
  "./stream": `export { connect as getSecureStream } from "node:tls";`,
  // Used only without a password callback, and for the `connectionString` option.
  pgpass: "export {};",
  "pg-connection-string": "export {};",
};

const prefix = "\0pg-client-only:";

/** @type {import("rolldown").Plugin} */
export const pgClientOnly = {
  name: "pg-client-only",
  resolveId: {
    filter: { id: /^(pg|pgpass|pg-connection-string|\.\/stream)$/ },
    handler: (id, importer = "") =>
      id === "pg" || /[\\/]node_modules[\\/]pg[\\/]/.test(importer) ? prefix + id : undefined,
  },
  load: (id) => (id.startsWith(prefix) ? replacements[id.slice(prefix.length)] : undefined),
};
