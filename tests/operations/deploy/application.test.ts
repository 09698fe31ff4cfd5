/** `deploy/kubernetes/application.yaml` without Kubernetes: its settings are checked, and its pods run as processes. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect, onTestFinished, test, vi } from "vitest";
import { parseAllDocuments } from "yaml";
import { defaultNodeConfig } from "../../../src/config/config.ts";
import type { StatusReport } from "../../../src/reports/report.ts";
import { freePort } from "../../support/free-port.ts";
import { Program } from "../../support/processes/node-process.ts";
import { needsPrograms } from "../../support/requirements.ts";
import { PostgresServer } from "../../support/servers/postgres.ts";

interface Probe {
  readonly httpGet: { path: string; port: string };
  readonly periodSeconds: number;
  readonly failureThreshold: number;
}

interface Container {
  readonly command: string[];
  readonly env: {
    name: string;
    value?: string;
    valueFrom?: { fieldRef?: { fieldPath: string }; secretKeyRef?: { name: string } };
  }[];
  readonly ports: { name: string; containerPort: number }[];
  readonly startupProbe: Probe;
  readonly readinessProbe: Probe;
  readonly livenessProbe: Probe;
  readonly lifecycle: { preStop: { sleep: { seconds: number } } };
}

const root = fileURLToPath(new URL("../../..", import.meta.url));
const documents = parseAllDocuments(readFileSync(join(root, "deploy/kubernetes/application.yaml"), "utf8"));
const specOf = (kind: string) => documents.find((document) => document.get("kind") === kind)!.toJS().spec;
const { template, strategy, selector } = specOf("Deployment");
const [container] = template.spec.containers as [Container];

/** The container's variables. `sources` has the pod's fields and the secrets, and `ports` replaces the named ports. */
function environmentOf(sources: Record<string, string>, ports: Record<string, number>): string[] {
  return container.env.map(({ name, value, valueFrom }) => {
    const source = valueFrom?.fieldRef?.fieldPath ?? valueFrom?.secretKeyRef?.name;
    const port = container.ports.find(({ containerPort }) => String(containerPort) === value);
    const resolved = source === undefined ? value : sources[source];
    expect(resolved, name).toBeTypeOf("string");
    return `${name}=${port === undefined ? resolved : ports[port.name]}`;
  });
}

/** Resolves when the pod passes its probes. Pods share this machine's network, so each gets its own ports. */
async function startPod(databaseUrl: string, machine: string) {
  const ports: Record<string, number> = {};
  for (const { name } of container.ports) ports[name] = await freePort();
  const sources = { "app-database": databaseUrl, "spec.nodeName": machine, "status.podIP": "127.0.0.1" };
  const script = join(root, "examples/postgres", container.command.at(-1)!);
  const flags = `NODE_OPTIONS=${container.command.slice(1, -1).join(" ")}`;
  const program = new Program([], script, ["env", flags, ...environmentOf(sources, ports)]);
  onTestFinished(async () => void (await program.kill()));
  const statusOf = async ({ httpGet: { port, path } }: Probe): Promise<number> =>
    (await fetch(`http://127.0.0.1:${ports[port]}${path}`)).status;
  await expect.poll(() => statusOf(container.startupProbe), { timeout: 120_000 }).toBe(200);
  expect(await statusOf(container.readinessProbe)).toBe(200);
  expect(await statusOf(container.livenessProbe)).toBe(200);
  const all = (resource: string, init?: RequestInit): Promise<unknown[]> =>
    Promise.all(
      Array.from({ length: 50 }, async (_, id) =>
        (await fetch(`http://127.0.0.1:${ports.http}/${resource}/${id}`, init)).json(),
      ),
    );
  const users = (init?: RequestInit) => all("users", init);
  const profiles = () => all("profiles");
  const hits = async (): Promise<number> =>
    ((await (await fetch(`http://127.0.0.1:${ports.http}/statements`)).json()) as { hits: number }[]).reduce(
      (sum, each) => sum + each.hits,
      0,
    );
  const hitsOfOneRead = async (): Promise<number> => {
    const before = await hits();
    await users();
    return (await hits()) - before;
  };
  return { program, machine, peer: `127.0.0.1:${ports.peers}`, users, profiles, hitsOfOneRead };
}

test("the application's Deployment surges by one pod, and allows time to join and to hand over", () => {
  expect(documents.flatMap(({ errors }) => errors)).toEqual([]);
  expect(strategy).toEqual({ type: "RollingUpdate", rollingUpdate: { maxSurge: 1, maxUnavailable: 0 } });
  const { backups, drainTimeoutMs, startTimeoutMs, readyTimeoutMs } = defaultNodeConfig;
  const { periodSeconds, failureThreshold } = container.startupProbe;
  expect(periodSeconds * failureThreshold * 1_000).toBeGreaterThan(startTimeoutMs + readyTimeoutMs);
  const graceSeconds =
    template.spec.terminationGracePeriodSeconds - container.lifecycle.preStop.sleep.seconds;
  expect(graceSeconds * 1_000).toBeGreaterThan(drainTimeoutMs + 30_000);
  expect(container.command[0]).toBe("node");
  expect(selector).toEqual({ matchLabels: template.metadata.labels });
  expect(specOf("PodDisruptionBudget")).toEqual({ maxUnavailable: backups, selector });
  expect(specOf("NetworkPolicy").podSelector).toEqual(selector);
  expect(specOf("Service")).toMatchObject({
    selector: selector.matchLabels,
    ports: [{ targetPort: "http" }],
  });
});

test("the application's pods keep their entries through the loss of a machine and a rollout", async (context) => {
  needsPrograms(context, "postgres");
  const server = await PostgresServer.start();
  onTestFinished(() => server.stop());
  const start = (machine: string) => startPod(server.url, machine);
  const survivor = await start("a");
  const lost = [await start("b"), await start("b")];
  const saved = await survivor.users({ method: "PUT", body: "Alice" });
  expect(saved[0]).toEqual({ name: "Alice" });
  await expect.poll(survivor.hitsOfOneRead).toBe(saved.length);
  // A profile has the time at which it was computed, so equal profiles are one entry.
  let profiles: unknown[] = [];
  await vi.waitFor(async () => {
    profiles = await survivor.profiles();
    expect(await lost[0]!.profiles()).toEqual(profiles);
  }, 30_000);
  expect(profiles).toMatchObject(saved);
  // After a change that the log doesn't show, a user that had to be selected again would have no name.
  await server.sql(
    "UPDATE users SET name = ''; DELETE FROM ringcache.ringcache_changes WHERE xid = pg_current_xact_id()",
  );
  await Promise.all(lost.map(({ program }) => program.kill()));
  const pods = [survivor, ...(await Promise.all(["c", "d"].map(start)))];
  await expect.poll(survivor.users).toEqual(saved);
  await expect.poll(survivor.profiles).toEqual(profiles);

  for (const [i, old] of pods.entries()) {
    pods[i] = await start(old.machine);
    old.program.signal("SIGTERM");
    expect(await old.program.exited).toEqual({ code: 0, signal: null });
  }
  for (const pod of pods) await expect.poll(pod.profiles).toEqual(profiles);
  // The results of `attach` end with their process.
  for (const pod of pods) expect(await pod.users()).toEqual(saved.map(() => ({ name: "" })));

  const status = new Program([
    "status",
    "--json",
    "--coordination",
    server.url,
    "--platform",
    "app-production",
  ]);
  await status.exited;
  const { members } = JSON.parse(status.stdout) as StatusReport;
  expect(members.map(({ peer }) => peer)).toEqual(expect.arrayContaining(pods.map(({ peer }) => peer)));
});
