import { DefaultLogger, DefaultSearchPlugin, LogLevel } from "@vendure/core";
import { InMemoryJobQueueStrategy } from "@vendure/core/dist/job-queue/in-memory-job-queue-strategy.js";

process.env.VENDURE_DISABLE_TELEMETRY = "true";

export const config = {
  apiOptions: { hostname: "127.0.0.1", port: Number(process.env.PORT ?? 0) },
  authOptions: {
    tokenMethod: "bearer",
    superadminCredentials: { identifier: "admin", password: "benchmark" },
  },
  dbConnectionOptions: { type: "postgres", url: process.env.DATABASE_URL },
  // At the default interval, jobs would accumulate and run during the other side's round.
  jobQueueOptions: { jobQueueStrategy: new InMemoryJobQueueStrategy({ pollInterval: 20 }) },
  paymentOptions: { paymentMethodHandlers: [] },
  logger: new DefaultLogger({ level: LogLevel.Error }),
  plugins: [DefaultSearchPlugin.init({})],
};
