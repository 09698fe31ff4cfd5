import type { Runtime } from "../../base/runtime.ts";
import { PostgresClient } from "../../coordination/postgres/client.ts";
import { SqlState, sqlStateOf } from "../../coordination/postgres/errors.ts";
import { tableIn } from "../../coordination/postgres/schema.ts";
import { parsePostgresUrl } from "../../coordination/postgres/url.ts";

/** Asks all servers of the URL at once. True if some lack the bucket, and none has it. */
export async function lacksPostgresBucket(url: string, bucket: string, runtime: Runtime): Promise<boolean> {
  const target = parsePostgresUrl(url, process.env);
  const query = `SELECT 1 FROM ${tableIn(target.schema)} WHERE bucket = $1 LIMIT 1`;
  const attempt = new AbortController();
  const deadline = runtime.after(target.connectTimeoutMs, () => attempt.abort());
  const answers = await Promise.all(
    target.servers.map(async (server) => {
      try {
        const client = await PostgresClient.connect(target, server, attempt.signal);
        const rows = await client.query(query, [bucket]).finally(() => client.close(runtime));
        if (rows.length === 0) return "missing";
        attempt.abort();
        return "found";
      } catch (error) {
        return sqlStateOf(error) === SqlState.unknownTable ? "missing" : "unknown";
      }
    }),
  );
  deadline.cancel();
  return answers.includes("missing") && !answers.includes("found");
}
