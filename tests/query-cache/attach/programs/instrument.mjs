import { createRequire } from "node:module";
import { PgInstrumentation } from "@opentelemetry/instrumentation-pg";
import { NodeTracerProvider } from "@opentelemetry/sdk-trace-node";

export const spans = [];
new NodeTracerProvider({ spanProcessors: [{ onStart: (span) => spans.push(span), onEnd() {} }] }).register();
new PgInstrumentation();
// The instrumentation patches a module when it is required, even if it is already loaded.
createRequire(import.meta.url)("pg");
