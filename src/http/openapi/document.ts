/** Builds the OpenAPI 3.1 document from the route table. */
import { STATUS_CODES } from "node:http";
import { thisRelease } from "../../config/release.ts";
import type { Role } from "../../users/role.ts";
import { entriesPath, entryRoles } from "../handlers/entries.ts";
import {
  type Body,
  type DescribedPath,
  type Description,
  descriptions,
  entryDescriptions,
} from "./operations.ts";
import { error } from "./schemas.ts";

interface Access {
  readonly method: string;
  readonly role: Role | "anyone";
}

const failure = { $ref: "#/components/responses/Error" };

export function openApiDocument(routes: ReadonlyMap<DescribedPath, Access>, hasUsers: boolean): object {
  const paths: Record<string, object> = {};
  const add = (path: string, { method, role }: Access, { body, responses, ...rest }: Description): void => {
    const operation = {
      ...rest,
      ...(role !== "anyone" && { description: `Requires the ${role} role if the node has users.` }),
      // The empty requirement makes authentication optional.
      security: [{ basic: [] }, { bearer: [] }, ...(hasUsers && role !== "anyone" ? [] : [{}])],
      ...(body !== undefined && {
        requestBody: { required: typeof body !== "string", content: contentOf(body) },
      }),
      responses: { ...responsesOf(responses), "4XX": failure, "5XX": failure },
    };
    paths[path] = { ...paths[path], [method.toLowerCase()]: operation };
  };
  for (const [path, route] of routes) add(path, route, descriptions[path]);
  for (const method of ["GET", "PUT", "DELETE"] as const)
    add(`${entriesPath}{key}`, { method, role: entryRoles[method] }, entryDescriptions[method]);
  return {
    openapi: "3.1.0",
    info: { title: "ringcache", version: thisRelease.release },
    // The root comes first, because tools such as Schemathesis don't resolve a URL relative to the document.
    servers: [{ url: "/" }, { url: ".", description: "Below the path of a proxy" }],
    paths,
    components: {
      securitySchemes: {
        basic: { type: "http", scheme: "basic" },
        bearer: { type: "http", scheme: "bearer" },
      },
      responses: { Error: { description: "An error with a stable code", content: contentOf(error) } },
    },
  };
}

function responsesOf(responses: Description["responses"]): object {
  return Object.fromEntries(
    Object.entries(responses).map(([status, body]) => [
      status,
      { description: STATUS_CODES[status], ...(body !== null && { content: contentOf(body) }) },
    ]),
  );
}

function contentOf(body: Body): object {
  if (typeof body !== "string") return { "application/json": { schema: body } };
  return { [body]: { schema: { type: "string", ...(!body.startsWith("text/") && { format: "binary" }) } } };
}
