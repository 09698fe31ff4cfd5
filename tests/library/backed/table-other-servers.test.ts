/** The differential test of `postgresTable` on PostgreSQL 18, and through PgBouncer. */
import { onTestFinished, test } from "vitest";
import { needsPrograms } from "../../support/requirements.ts";
import { testSeeds } from "../../support/seed.ts";
import { startPgBouncer } from "../../support/servers/postgres.ts";
import { compareWithPlainSql } from "./table-differential.ts";
import { server, useTables } from "./table-fixture.ts";

// That server is PostgreSQL 18.
useTables("pgvector");

test.each(testSeeds(60))("random calls change a table as plain statements do, with seed %i", (seed) =>
  compareWithPlainSql(seed, server.url),
);

test.for(testSeeds(30))(
  "random calls through PgBouncer change a table as plain statements do, with seed %i",
  async (seed, context) => {
    needsPrograms(context, "pgbouncer");
    const bouncer = await startPgBouncer(server, "transaction");
    onTestFinished(() => bouncer.stop());
    await compareWithPlainSql(seed, bouncer.url, true);
  },
);
