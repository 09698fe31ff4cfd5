/** Asks the server for its view of the connection, which differs from the client's behind a proxy. */
import type { StoreRoute } from "../coordination.ts";
import type { PostgresClient } from "./client.ts";
import { SqlState, sqlStateOf } from "./errors.ts";

/** A hosted service's proxy may hide both addresses. Cloud SQL, AlloyDB, RDS and Azure each have a database of their own. */
const describeRoute = `
  SELECT host(inet_client_addr()) AS client, host(inet_server_addr()) AS server, EXISTS (
    SELECT FROM pg_database WHERE datname IN ('cloudsqladmin', 'alloydbadmin', 'rdsadmin', 'azure_maintenance')
  ) AS hosted`;

export async function routeOf(client: PostgresClient): Promise<StoreRoute> {
  const [row] = await client.query(describeRoute).catch((error: unknown) => {
    if (sqlStateOf(error) === SqlState.insufficientPrivilege) return [];
    throw error;
  });
  return { clientHost: row?.client ?? "", serverHost: row?.server ?? "", isHosted: row?.hosted === "t" };
}
