/**
 * The parameters and responses of each route. Methods and roles come from `routes.ts`, which accepts only
 * paths described here.
 */
import { keySizeBytesMax } from "../../engine/keyspace/limits.ts";
import { patternSizeBytesMax } from "../../input/glob.ts";
import { databaseCount } from "../../storage/databases.ts";
import { tagBytesMax, tagsMax } from "../../storage/extension.ts";
import { passwordBytesMax } from "../../users/password.ts";
import { roles } from "../../users/role.ts";
import { memberCursorMax, stateChoices } from "../handlers/keys.ts";
import { nameBytesMax } from "../handlers/sign-in.ts";
import * as schemas from "./schemas.ts";
import {
  closedObject,
  count,
  type Fields,
  flag,
  list,
  nullable,
  object,
  type Schema,
  text,
} from "./schemas.ts";

/** A JSON body's schema, or the media type of another body. */
export type Body = Schema | string;

export interface Description {
  readonly operationId: string;
  readonly summary: string;
  readonly parameters?: readonly object[];
  readonly body?: Body;
  /** Bodies by status code, excluding errors. Null means no body. */
  readonly responses: Readonly<Record<number, Body | null>>;
}

function parameters(place: "query" | "path" | "header", required: Fields, optional: Fields = {}): object[] {
  return Object.entries({ ...required, ...optional }).map(([name, schema]) => ({
    name,
    in: place,
    required: name in required,
    schema,
  }));
}

function bounded(minLength: number, maxLength: number): Schema {
  return { ...text, minLength, maxLength, description: `At most ${maxLength} bytes of UTF-8.` };
}

const bytes = "application/octet-stream";
const node = text;
const key = { ...bounded(1, keySizeBytesMax), examples: ["user:1"] };
const id = { ...text, pattern: "^([0-9a-f]{2})+$", description: "From /keys.", examples: ["757365723a31"] };
const state = { enum: stateChoices, default: "fresh" };
const tag = bounded(1, tagBytesMax);
const tags = { ...list(tag), maxItems: tagsMax };
const duration = {
  type: ["number", "string"],
  minimum: 0,
  description: 'Seconds, or a duration such as "10m"; 0 for none.',
  examples: [600],
};
const cursor = {
  ...count,
  maximum: Number.MAX_SAFE_INTEGER,
  description: "From the previous page; 0 at first.",
};
const etags = { ...text, pattern: '^(\\*|([\\s,]|(W/)?"[^"\\s]*")*)$' };
const conditions = parameters("header", {}, { "If-Match": etags, "If-None-Match": etags });
const byKey = parameters("query", { key });
const byPath = [...parameters("path", { key }), ...conditions];
const stored = { 200: object({ success: flag, node }) };
const deleted = { 200: object({ deleted: flag, node }) };
const missing = object({ found: { const: false }, node });
const held = { node, partitions: count, backups: count };

/** The operations of `/entries/{key}`. */
export const entryDescriptions: Readonly<Record<"GET" | "PUT" | "DELETE", Description>> = {
  GET: {
    operationId: "getEntry",
    summary: "Read a value as raw bytes",
    parameters: byPath,
    responses: { 200: bytes, 304: null, 404: missing },
  },
  PUT: {
    operationId: "putEntry",
    summary: "Store raw bytes",
    parameters: [...byPath, ...parameters("query", {}, { ttl: duration, stale: duration, tag: tags })],
    body: bytes,
    responses: stored,
  },
  DELETE: { operationId: "deleteEntry", summary: "Delete a key", parameters: byPath, responses: deleted },
};

export const descriptions = {
  "/get": {
    operationId: "getValue",
    summary: "Read a value as UTF-8 text",
    parameters: byKey,
    responses: { 200: object({ found: { const: true }, value: text, node }), 404: missing },
  },
  "/set": {
    operationId: "setValue",
    summary: "Store text",
    parameters: conditions,
    body: closedObject(
      { key, value: text },
      {
        ttl: nullable(duration),
        stale: nullable(duration),
        tags: { anyOf: [nullable(tags), tag] },
        tag: { anyOf: [nullable(tags), tag] },
      },
    ),
    responses: stored,
  },
  "/delete": {
    operationId: "deleteValue",
    summary: "Delete a key",
    parameters: [...byKey, ...conditions],
    responses: deleted,
  },
  "/invalidate": {
    operationId: "invalidateTag",
    summary: "Invalidate all entries with a tag",
    body: closedObject({ tag }, { mode: { enum: ["delete", "expire", null] } }),
    responses: stored,
  },
  "/owner": {
    operationId: "getOwner",
    summary: "Find the owner of a key",
    parameters: byKey,
    responses: { 200: object({ key: text, partition: count, owner: text, is_local: flag, this_node: text }) },
  },
  "/stats": { operationId: "getStats", summary: "Node statistics", responses: { 200: schemas.stats } },
  "/status": { operationId: "getStatus", summary: "Cluster status", responses: { 200: schemas.status } },
  "/warnings": {
    operationId: "getWarnings",
    summary: "Warnings of all members and clients",
    responses: { 200: schemas.warnings },
  },
  "/metrics": { operationId: "getMetrics", summary: "Prometheus metrics", responses: { 200: "text/plain" } },
  "/events": {
    operationId: "streamEvents",
    summary: "Follow the cluster with server-sent events",
    responses: { 200: "text/event-stream" },
  },
  "/cluster": {
    operationId: "getCluster",
    summary: "Partition map, samples and events",
    responses: { 200: schemas.cluster },
  },
  "/namespaces": {
    operationId: "getNamespaces",
    summary: "Reads, hits and loads per namespace, and the query caches' figures, of all members and clients",
    responses: { 200: schemas.namespaces },
  },
  "/lookup": {
    operationId: "lookUpKey",
    summary: "Location, size and TTL of a key",
    parameters: byKey,
    responses: { 200: schemas.lookUp },
  },
  "/keys": {
    operationId: "listKeys",
    summary: "List keys that match a glob pattern, until the cursor is 0",
    parameters: parameters(
      "query",
      {},
      {
        match: bounded(0, patternSizeBytesMax),
        key: bounded(0, keySizeBytesMax),
        db: { ...count, maximum: databaseCount - 1 },
        state,
        cursor,
      },
    ),
    responses: { 200: schemas.keyPage },
  },
  "/keys/value": {
    operationId: "showKey",
    summary: "Preview a listed key's value",
    parameters: parameters("query", { id }, { state, cursor: { ...cursor, maximum: memberCursorMax } }),
    responses: { 200: schemas.valuePage },
  },
  "/keys/delete": {
    operationId: "deleteKey",
    summary: "Delete a listed key",
    parameters: parameters("query", { id }),
    responses: { 200: object({ deleted: flag }) },
  },
  "/keys/expire": {
    operationId: "expireKey",
    summary: "Change a listed key's TTL",
    parameters: parameters("query", { id, ttl: duration }),
    responses: { 200: object({ found: flag }) },
  },
  "/slowlog": {
    operationId: "getSlowLog",
    summary: "Slow operations of all nodes",
    responses: { 200: schemas.slowLog },
  },
  "/openapi.json": {
    operationId: "getOpenApi",
    summary: "This document",
    responses: { 200: object({ openapi: text }) },
  },
  "/login": {
    operationId: "logIn",
    summary: "Get a bearer token",
    body: object({ user: bounded(0, nameBytesMax), password: bounded(0, passwordBytesMax) }),
    responses: { 200: object({ user: text, role: { enum: roles }, token: text, expires_in: count }) },
  },
  "/logout": {
    operationId: "logOut",
    summary: "Revoke the request's token",
    responses: { 200: object({ user: { type: "null" } }) },
  },
  "/whoami": {
    operationId: "whoAmI",
    summary: "The caller's name and permissions",
    responses: { 200: object({ user: nullable(text), role: { enum: [...roles, null] }, all_keys: flag }) },
  },
  "/health": {
    operationId: "getHealth",
    summary: "Liveness probe",
    responses: { 200: object({ status: { const: "ok" }, node }, { dev: flag }) },
  },
  "/ready": {
    operationId: "getReady",
    summary: "Readiness probe",
    responses: { 200: object({ ready: flag, node }) },
  },
  "/drain": {
    operationId: "drain",
    summary: "Hand over this node's partitions and exit",
    parameters: parameters("query", {}, { wait: flag }),
    responses: {
      200: object({ drained: flag, ...held }),
      202: object({ draining: flag, ...held, drain_timeout_ms: count }),
    },
  },
  "/rebalance": {
    operationId: "rebalance",
    summary: "Plan partition placement again",
    responses: { 202: object({ planned: flag, node }) },
  },
  "/upgrade": {
    operationId: "finishUpgrade",
    summary: "Raise the feature level",
    responses: { 200: object({ feature_level: count, node }) },
  },
  "/forget": {
    operationId: "forgetNode",
    summary: "Stop waiting for a dead node, losing data that only it had",
    parameters: parameters("query", { node }),
    responses: { 200: object({ forgotten: flag, node }) },
  },
  "/export": {
    operationId: "exportPartition",
    summary: "Internal to ringcache backup; may change in any release",
    parameters: parameters("query", { partition: count }, { id: text }),
    responses: { 200: bytes },
  },
  "/import": {
    operationId: "importEntries",
    summary: "Internal to ringcache restore; may change in any release",
    parameters: parameters("query", { now: count }, { replace: flag }),
    body: bytes,
    responses: { 200: object({ stored: count, kept: count, expired: count }, { unsaved: count }) },
  },
} satisfies Record<string, Description>;

export type DescribedPath = keyof typeof descriptions;
