// @ts-check
/** Requests to the node that the page is connected to. */

/** Marks a request as same-origin, for a node whose proxy replaces `Host`. Another node would refuse the preflight. */
export const ownPageHeaders = { "X-Requested-With": "ringcache" };

/**
 * Resolves with the JSON response. Throws an error whose message is meant for the user, and whose cause is the node's error code.
 * @param {import("./feed.js").Feed} feed @param {string} path @param {RequestInit} [init] @returns {Promise<any>}
 */
export async function request(feed, path, init) {
  const headers = feed.origin === "" ? ownPageHeaders : {};
  const response = await fetch(feed.url(path), { credentials: "include", headers, ...init }).catch(
    () => undefined,
  );
  const body = await response?.json().catch(() => undefined);
  if (response === undefined || body === undefined) throw new Error("The node is not responding.");
  if (response.ok) return body;
  const { message = "The node rejected the request.", code = response.status } = body.error ?? {};
  throw new Error(`${message} (${code})`, { cause: code });
}
