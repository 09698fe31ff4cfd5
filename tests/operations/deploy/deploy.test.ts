/**
 * Checks that the files in `deploy` parse, refer to existing files and metrics, and set valid options.
 * Nothing is deployed.
 */
import { spawnSync } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { describe, expect, test } from "vitest";
import { parseAllDocuments, parse as parseYaml } from "yaml";
import { programPath } from "../../../scripts/programs.mjs";
import { files } from "../../../site/pages.ts";
import { parse } from "../../../src/cli/args/parse.ts";
import { clientsPerPort } from "../../../src/cli/node/node-config.ts";
import { parseSizeBytes } from "../../../src/input/size.ts";
import { buffersBytesOf } from "../../../src/net/buffer-budget.ts";
import { defaultRedisLimits } from "../../../src/redis/resp/limits.ts";
import { processMetrics } from "../../../src/telemetry/metrics/process.ts";
import { metrics } from "../../../src/telemetry/metrics/table.ts";
import { freePort } from "../../support/free-port.ts";
import { Program } from "../../support/processes/node-process.ts";
import { needsPrograms } from "../../support/requirements.ts";
import { promqlOf } from "../monitoring/grafana.ts";
import { promtool } from "../monitoring/prometheus.ts";

const root = fileURLToPath(new URL("../../..", import.meta.url));
const read = (path: string): string => readFileSync(join(root, path), "utf8");
const rules = read("deploy/prometheus/ringcache.rules.yml");

/** The metrics that `text` refers to but no node exposes. */
function unknownMetrics(text: string): string[] {
  const known = new Set<string>(Object.keys(processMetrics));
  for (const { name, type } of metrics) {
    known.add(name);
    if (type === "histogram") for (const part of ["bucket", "sum", "count"]) known.add(`${name}_${part}`);
  }
  known.add("nodejs_gc_duration_seconds_bucket");
  const named = text.match(/\b(ringcache|process|nodejs)_[a-z0-9_]+/g) ?? [];
  expect(named.length).toBeGreaterThan(0);
  return named.filter((name) => !known.has(name));
}

/** Parses the environment as `ringcache start` would and returns the values. Throws if any is invalid. */
function startWith(environment: Readonly<Record<string, string>>) {
  const request = parse(["start"], environment);
  if (request.kind !== "run") throw new Error("not a command to run");
  return request.values;
}

/** The container size that docs/operations/sizing.md gives for a server that is both full and busy. */
function containerBytesFor(maxMemoryBytes: number, maxBuffersBytes: number): number {
  return 1.1 * maxMemoryBytes + buffersBytesOf(maxBuffersBytes, maxMemoryBytes) + 300 * 2 ** 20;
}

describe("metric names", () => {
  test("the alerting rules use only existing metrics", () => expect(unknownMetrics(rules)).toEqual([]));

  test("the Grafana dashboard uses only existing metrics, in valid PromQL", () => {
    const queries = promqlOf(read("deploy/grafana/ringcache.json"));
    expect(queries.length).toBeGreaterThan(40);
    expect(unknownMetrics(queries.join("\n"))).toEqual([]);
    const folder = mkdtempSync(join(tmpdir(), "ringcache-queries-"));
    try {
      const file = join(folder, "rules.yml");
      const recorded = queries.map((expr, i) => ({ record: `query:${i}`, expr }));
      writeFileSync(file, JSON.stringify({ groups: [{ name: "dashboard", rules: recorded }] }));
      expect(promtool(["check", "rules", file])).toMatchObject({ code: 0 });
    } finally {
      rmSync(folder, { recursive: true });
    }
  });

  test("the Grafana dashboard covers every metric", () => {
    const queries = promqlOf(read("deploy/grafana/ringcache.json")).join("\n");
    const missing = metrics.filter(({ name }) => !queries.includes(name)).map(({ name }) => name);
    // These duplicate the `Nodes up` panel.
    expect(missing).toEqual(["ringcache_cluster_members", "ringcache_cluster_clients"]);
  });

  test("the operations pages mention only existing metrics", () => {
    const pages = files.filter((file) =>
      /^docs\/(operations|troubleshooting|guides\/(deploying|hosting|servers)|reference\/(alerts|nats|data-folders))/.test(
        file,
      ),
    );
    // The anchor of a warning code looks like a metric's name.
    const texts = pages.map((page) => read(page).replace(/\]\(#\w+\)/g, "]"));
    expect(unknownMetrics(texts.join("\n"))).toEqual([]);
  });
});

test("docs/reference/alerts.md lists exactly the alerts in the rules file", () => {
  const alerts = [...rules.matchAll(/- alert: (\S+)[\s\S]*?severity: (\S+)/g)].map(([, name, severity]) => [
    name,
    severity,
  ]);
  const rows = [...read("docs/reference/alerts.md").matchAll(/^\| `(Ringcache\w+)` \| (\w+) \|/gm)];
  expect(rows.map(([, name, severity]) => [name, severity])).toEqual(alerts);
});

test("the Dockerfile copies only existing paths, and its dockerignore allows exactly those", () => {
  const copied = [...read("deploy/Dockerfile").matchAll(/^COPY (?!--from)(.+) \S+$/gm)].flatMap(
    ([, sources]) => sources!.split(" "),
  );
  expect(copied).toContain("src");
  expect(copied.filter((path) => !existsSync(join(root, path)))).toEqual([]);
  const allowed = [...read("deploy/Dockerfile.dockerignore").matchAll(/^!(.+)$/gm)].map(([, path]) => path);
  expect([...new Set(copied)].sort()).toEqual(allowed.sort());
});

interface Compose {
  readonly volumes: Readonly<Record<string, unknown>>;
  readonly services: Readonly<
    Record<
      string,
      {
        environment?: Record<string, string>;
        image?: string;
        mem_limit?: string;
        volumes?: string[];
        stop_grace_period?: string;
        healthcheck?: { test: unknown[]; start_period: string };
      }
    >
  >;
}

test("compose.yaml has three nodes with valid options, enough time to drain, and existing mounts", () => {
  const { services, volumes: declared } = parseYaml(read("deploy/compose.yaml"), { merge: true }) as Compose;
  const nodes = Object.entries(services).filter(([name]) => name.startsWith("node-"));
  expect(nodes).toHaveLength(3);
  expect(
    nodes.filter(([, { image }]) => image !== undefined),
    "builds that share a tag",
  ).toEqual([]);
  for (const [name, { environment, mem_limit, stop_grace_period, healthcheck, volumes }] of nodes) {
    expect(healthcheck!.test.map((word) => typeof word)).toEqual(["string", "string", "string", "string"]);
    const values = startWith(environment!);
    expect(values.node).toBe(name);
    const limitBytes = parseSizeBytes(`${mem_limit}b`);
    expect(limitBytes).toBeGreaterThan(containerBytesFor(limitBytes / 2, values["max-buffers"]));
    expect(values.http.port).toBe(8080);
    expect([volumes, values.data, name in declared]).toEqual([[`${name}:/data`], "/data", true]);
    expect(Number.parseInt(stop_grace_period!, 10) * 1_000).toBeGreaterThan(values["drain-timeout"] + 30_000);
    expect(Number.parseInt(healthcheck!.start_period, 10) * 1_000).toBeGreaterThan(values["ready-timeout"]);
  }
  const mounted = Object.values(services).flatMap(({ volumes = [] }) =>
    volumes.filter((volume) => volume.startsWith("./")).map((volume) => volume.split(":")[0]!),
  );
  expect(mounted.length).toBeGreaterThan(2);
  expect(mounted.filter((path) => !existsSync(join(root, "deploy", path)))).toEqual([]);
  const scraped = parseYaml(read("deploy/prometheus/prometheus.yml")) as {
    rule_files: string[];
    scrape_configs: { job_name: string; static_configs: { targets: string[] }[] }[];
  };
  expect(scraped.rule_files).toEqual(["ringcache.rules.yml"]);
  const [job] = scraped.scrape_configs;
  // The alerting rules select the job by this name.
  expect(job!.job_name).toBe("ringcache");
  expect(job!.static_configs[0]!.targets).toEqual(nodes.map(([name]) => `${name}:8080`));
  expect(promtool(["check", "config", join(root, "deploy/prometheus/prometheus.yml")]).code).toBe(0);
});

interface Container {
  readonly args: string[];
  readonly env: { name: string; value?: string }[];
  readonly ports: { name: string; containerPort: number }[];
  readonly readinessProbe: { httpGet: { path: string; port: string } };
  readonly volumeMounts: { name: string; mountPath: string }[];
  readonly resources: { limits: { memory: string } };
}

test("the PM2 file has three nodes with valid options, and waits for each to be ready before restarting the next", async () => {
  const { default: config } = (await import(join(root, "deploy/ecosystem.config.cjs"))) as {
    default: { apps: Record<string, unknown>[] };
  };
  expect(config.apps).toHaveLength(3);
  for (const { name, env, exec_mode, wait_ready, listen_timeout, kill_timeout } of config.apps) {
    const values = startWith(env as Record<string, string>);
    expect([values.node, exec_mode, wait_ready]).toEqual([name, "fork", true]);
    expect(listen_timeout).toBeGreaterThan(values["ready-timeout"]);
    expect(kill_timeout).toBeGreaterThan(values["drain-timeout"] + 30_000);
  }
});

test("the Kubernetes manifest has valid options, a /ready probe, time to drain, and enough memory", () => {
  const documents = parseAllDocuments(read("deploy/kubernetes/ringcache.yaml")).map((document) => {
    expect(document.errors).toEqual([]);
    return document.toJS() as { kind: string; metadata: { name: string }; spec: Record<string, unknown> };
  });
  expect(documents.map(({ kind }) => kind)).toEqual([
    "Service",
    "Service",
    "PodDisruptionBudget",
    "NetworkPolicy",
    "StatefulSet",
  ]);
  const set = documents.at(-1)!.spec as {
    serviceName: string;
    volumeClaimTemplates: {
      metadata: { name: string };
      spec: { resources: { requests: { storage: string } } };
    }[];
    template: { spec: { terminationGracePeriodSeconds: number; containers: Container[]; volumes: object[] } };
  };
  expect(documents.map(({ metadata }) => metadata.name)).toContain(set.serviceName);
  const { terminationGracePeriodSeconds, containers, volumes } = set.template.spec;
  const [container] = containers as [Container];
  const fromPod = {
    RINGCACHE_NODE: "ringcache-0",
    RINGCACHE_ADVERTISE: "10.0.0.1",
    RINGCACHE_ZONE: "zone-1",
  };
  const given = container.env.map(({ name, value }) => [
    name,
    value ?? fromPod[name as keyof typeof fromPod],
  ]);
  const values = startWith(Object.fromEntries(given) as Record<string, string>);
  expect(values.nats).toBe("nats://nats:4222");
  expect(terminationGracePeriodSeconds * 1_000).toBeGreaterThan(values["drain-timeout"] + 30_000);
  const limitBytes = Number.parseInt(container.resources.limits.memory, 10) * 2 ** 20;
  expect(limitBytes).toBeGreaterThan(containerBytesFor(values["max-memory"], values["max-buffers"]));
  const portOf = (name: string) => container.ports.find((port) => port.name === name)!.containerPort;
  expect([portOf("http"), portOf("redis"), portOf("peers")]).toEqual([
    values.http.port,
    values.redis!.port,
    values["peer-port"].port,
  ]);
  expect(container.readinessProbe.httpGet).toEqual({ path: "/ready", port: "http" });
  const [claim] = set.volumeClaimTemplates;
  const [data, tmp, users] = container.volumeMounts;
  expect(data).toEqual({ name: claim!.metadata.name, mountPath: values.data });
  expect(dirname(values.users)).toBe(users!.mountPath);
  expect(tmp!.mountPath).toBe("/tmp");
  expect(volumes).toEqual([
    { name: tmp!.name, emptyDir: { sizeLimit: "64Mi" } },
    { name: users!.name, secret: { secretName: "ringcache-users", defaultMode: 0o440 } },
  ]);
  const storageBytes = Number.parseInt(claim!.spec.resources.requests.storage, 10) * 2 ** 30;
  expect(storageBytes).toBeGreaterThan(2.2 * values["max-memory"] + 2 ** 29);
});

interface SecurityContext {
  readonly [field: string]: unknown;
  readonly capabilities?: { readonly add?: string[]; readonly drop?: string[] };
  readonly seccompProfile?: { readonly type: string };
}

/** Lists the pod's violations of the `restricted` Pod Security Standard. Init containers aren't checked. */
function forbidden(pod: {
  readonly [field: string]: unknown;
  readonly securityContext: SecurityContext;
  readonly containers: { readonly ports: object[]; readonly securityContext: SecurityContext }[];
  readonly volumes?: Record<string, unknown>[];
}): string[] {
  const allowedVolumes = [
    "configMap",
    "csi",
    "downwardAPI",
    "emptyDir",
    "ephemeral",
    "persistentVolumeClaim",
    "projected",
    "secret",
  ];
  const rules: Record<string, boolean> = {
    "host namespaces": ["hostNetwork", "hostPID", "hostIPC"].some((name) => pod[name] === true),
    "host volumes": (pod.volumes ?? []).some((volume) => !allowedVolumes.some((kind) => kind in volume)),
    "host ports": pod.containers.some(({ ports }) => ports.some((port) => "hostPort" in port)),
    root: pod.securityContext.runAsNonRoot !== true || pod.securityContext.runAsUser === 0,
    "no seccomp profile": pod.securityContext.seccompProfile?.type !== "RuntimeDefault",
    privileges: pod.containers.some(
      ({ securityContext: { privileged, allowPrivilegeEscalation } }) =>
        privileged === true || allowPrivilegeEscalation !== false,
    ),
    capabilities: pod.containers.some(
      ({ securityContext: { capabilities } }) =>
        capabilities?.drop?.includes("ALL") !== true || capabilities.add !== undefined,
    ),
  };
  return Object.keys(rules).filter((rule) => rules[rule]);
}

test.for([
  ["ringcache.yaml", "StatefulSet", "ringcache"],
  ["application.yaml", "Deployment", "app"],
] as const)(
  "%s meets the restricted Pod Security level, and opens the peer port only to nodes",
  ([file, workload, app]) => {
    interface Document {
      readonly kind: string;
      readonly spec: { readonly template: { readonly spec: unknown }; readonly ingress: unknown };
    }
    const documents = parseAllDocuments(read(`deploy/kubernetes/${file}`)).map(
      (document) => document.toJS() as Document,
    );
    const of = (kind: string): Document["spec"] => documents.find((document) => document.kind === kind)!.spec;
    const pod = of(workload).template.spec as Parameters<typeof forbidden>[0];
    expect(forbidden(pod)).toEqual([]);
    expect(forbidden({ ...pod, hostNetwork: true, securityContext: {} })).toHaveLength(3);
    expect(pod.automountServiceAccountToken).toBe(false);
    expect(pod.containers.map(({ securityContext }) => securityContext.readOnlyRootFilesystem)).toEqual([
      true,
    ]);
    const rules = of("NetworkPolicy").ingress as { from: object[]; ports: { port: string }[] }[];
    const atPeers = rules.filter(({ ports }) => ports.some(({ port }) => port === "peers"));
    expect(atPeers.map(({ from }) => from)).toEqual([[{ podSelector: { matchLabels: { app } } }]]);
  },
);

test("the systemd unit has valid options, time to drain, and enough file descriptors for its clients", () => {
  const unit = read("deploy/systemd/ringcache.service");
  const settings = new Map([...unit.matchAll(/^(\w+)=(.*)$/gm)].map(([, name, value]) => [name!, value!]));
  const environment = [...unit.matchAll(/^Environment=(\w+)=(.*)$/gm)].map(([, name, value]) => [
    name,
    value,
  ]);
  const values = startWith(Object.fromEntries(environment) as Record<string, string>);
  expect(values.data).toBe(`/var/lib/${settings.get("StateDirectory")}`);
  expect(Number(settings.get("TimeoutStopSec")) * 1_000).toBeGreaterThan(values["drain-timeout"] + 30_000);
  const descriptors = Number(settings.get("LimitNOFILE"));
  expect(clientsPerPort(2, descriptors)).toBeGreaterThanOrEqual(defaultRedisLimits.clientsMax);
});

test("supervisors keep restarting a node whose store is down, but not one with an invalid option", async () => {
  const exitCodeOf = async (...args: string[]) =>
    (await new Program(["start", "--http", "127.0.0.1:0", ...args]).exited).code;
  const storeDown = await exitCodeOf("--nats", `nats://127.0.0.1:${await freePort()}`);
  const permanent = [await exitCodeOf("--backups", "many"), 74];
  expect([0, null, ...permanent]).not.toContain(storeDown);

  const [unit, service] = read("deploy/systemd/ringcache.service").split("[Service]") as [string, string];
  // systemd ignores this setting in [Service].
  expect(unit).toMatch(/^StartLimitIntervalSec=0$/m);
  expect(service).toMatch(/^Restart=on-failure\nRestartSec=[1-9]$/m);
  expect(service).toContain(`\nRestartPreventExitStatus=${permanent.join(" ")}\n`);
  expect(service).toMatch(/^ExecReload=.*kill -HUP \$MAINPID$/m);

  const { default: pm2 } = await import(join(root, "deploy/ecosystem.config.cjs"));
  for (const { restart_delay, stop_exit_codes } of pm2.apps) {
    // PM2 gives up after 16 restarts within the first 16 s.
    expect(restart_delay).toBeGreaterThan(1_000);
    expect(stop_exit_codes).toEqual(permanent);
  }

  const { services } = parseYaml(read("deploy/compose.yaml"), { merge: true });
  for (const name of ["nats", "node-1", "node-2", "node-3"])
    expect(services[name].restart).toBe("on-failure");
});

describe("the Helm chart", () => {
  const chart = join(root, "deploy/helm/ringcache");

  interface Rendered {
    readonly kind: string;
    readonly metadata: { readonly name: string };
    readonly spec: { readonly template: { readonly spec: Parameters<typeof forbidden>[0] } };
  }
  const byName = ({ kind, metadata }: Rendered): string => `${kind} ${metadata.name}`;
  /** The order of variables matters only if an option refers to one. */
  const sortVariables = (key: unknown, value: unknown): unknown =>
    key === "env" ? (value as Container["env"]).sort((a, b) => (a.name < b.name ? -1 : 1)) : value;
  const documentsOf = (text: string): Rendered[] =>
    parseAllDocuments(text)
      .map((document) => document.toJS({ reviver: sortVariables }) as Rendered)
      .sort((a, b) => (byName(a) < byName(b) ? -1 : 1));

  function render(...settings: readonly string[]): Rendered[] {
    const args = ["template", "ringcache", chart, ...settings.flatMap((setting) => ["--set", setting])];
    const { status, stdout, stderr } = spawnSync(programPath("helm"), args, { encoding: "utf8" });
    expect([status, stderr]).toEqual([0, ""]);
    return documentsOf(stdout);
  }

  test("passes helm lint, and renders the Kubernetes manifest by default", (context) => {
    needsPrograms(context, "helm");
    const linted = spawnSync(programPath("helm"), ["lint", "--strict", chart], { encoding: "utf8" });
    expect([linted.status, linted.stderr]).toEqual([0, ""]);
    expect(render()).toEqual(documentsOf(read("deploy/kubernetes/ringcache.yaml")));
  });

  test("renders large numbers in full, allows drains without replicas, and can leave the zone out", (context) => {
    needsPrograms(context, "helm");
    // Helm parses numbers as floats only in a values file, not in --set.
    const input = JSON.stringify({
      maxMemory: 2 ** 30,
      memory: 2 ** 31,
      storage: 2 ** 32,
      backups: 0,
      zoneAware: false,
      options: { maxBuffers: 2 ** 27, host: ["a.example", "b.example"] },
    });
    const { stdout } = spawnSync(programPath("helm"), ["template", chart, "-f", "-"], {
      input,
      encoding: "utf8",
    });
    expect(stdout).toContain('RINGCACHE_MAX_MEMORY, value: "1073741824"');
    expect(stdout).toContain('RINGCACHE_HOST, value: "a.example,b.example"');
    expect(stdout).toContain("maxUnavailable: 1");
    expect(stdout).not.toMatch(/\de\+\d|RINGCACHE_ZONE/);
  });

  /** The pod, and the options of its node. Fails if a variable is set twice, which server-side apply rejects. */
  function podOf(...settings: readonly string[]) {
    const all = render(...settings);
    const pod = all.find(({ kind }) => kind === "StatefulSet")!.spec.template.spec;
    const [container] = pod.containers as unknown as [Container];
    const names = container.env.map(({ name }) => name);
    expect(names).toEqual([...new Set(names)]);
    const given = container.env.flatMap(({ name, value }) => (value === undefined ? [] : [[name, value]]));
    return { all, pod, container, names, values: startWith(Object.fromEntries(given)) };
  }

  test.for([
    ["5m", 360],
    ["90s", 150],
    ["1m30s", 150],
    ["2.5 min", 210],
    ["1h", 3_660],
    ["1500ms", 62],
  ] as const)("a drain timeout of %s gives a grace period of %i s", ([timeout, seconds], context) => {
    needsPrograms(context, "helm");
    const { pod, values } = podOf(`options.drainTimeout=${timeout}`);
    expect(pod.terminationGracePeriodSeconds).toBe(seconds);
    expect(Math.ceil(values["drain-timeout"] / 1_000) + 60).toBe(seconds);
  });

  test("options replace the chart's own variables", (context) => {
    needsPrograms(context, "helm");
    const options = [
      "backups=2",
      "maxMemory=64mb",
      "log-format=human",
      "zone=z",
      "machine=m",
      "tlsCa=/ca",
      "data=",
      "coordination=postgres://app@db/app",
    ];
    const { all, values } = podOf("tls=cert", ...options.map((option) => `options.${option}`));
    expect(values).toMatchObject({
      ...{ backups: 2, "max-memory": 64 * 2 ** 20, "log-format": "human", zone: "z", machine: "m" },
      ...{ "tls-ca": "/ca", data: "", coordination: "postgres://app@db/app" },
    });
    expect(all.find(({ kind }) => kind === "PodDisruptionBudget")!.spec).toMatchObject({ maxUnavailable: 2 });
    const { names } = podOf("options.natsFile=/etc/ringcache/nats");
    expect(names.filter((name) => name.includes("NATS"))).toEqual(["RINGCACHE_NATS_FILE"]);
  });

  test("options follow the variables that they may refer to", (context) => {
    needsPrograms(context, "helm");
    const options = ["advertise=$(RINGCACHE_NODE).nodes", "data=/data/$(RINGCACHE_NODE)", "coordination="];
    const args = ["template", chart, ...options.flatMap((option) => ["--set", `options.${option}`])];
    const { stdout } = spawnSync(programPath("helm"), args, { encoding: "utf8" });
    const names = [...stdout.matchAll(/name: RINGCACHE_(\w+)/g)].map(([, name]) => name);
    expect([names.slice(0, 3), names.slice(-3)]).toEqual([
      ["MACHINE", "NODE", "ZONE"],
      ["ADVERTISE", "COORDINATION", "DATA"],
    ]);
    expect(names).toEqual([...new Set(names)]);
    expect(names).toContain("NATS");
  });

  test.for([
    ["options.zone=eu-$(RINGCACHE_ZONE)", "can't refer to the variable that it replaces"],
    ["options.drainTimeout=300", "must be a duration with a unit"],
    ["options.http=:9090", "options.http can't be set"],
    ["options.node=a", "options.node can't be set"],
    ["options.logLevel=warn,options.log-level=info", "is set twice"],
  ] as const)("refuses %s", ([setting, message], context) => {
    needsPrograms(context, "helm");
    const { status, stderr } = spawnSync(programPath("helm"), ["template", chart, "--set", setting], {
      encoding: "utf8",
    });
    expect([status, stderr]).toEqual([1, expect.stringContaining(message)]);
  });

  test.for([
    ["1.29.15", 1],
    ["1.30.0-eks-1", 0],
  ] as const)("for Kubernetes %s, Helm exits with %i", ([version, code], context) => {
    needsPrograms(context, "helm");
    const args = ["template", chart, "--kube-version", version];
    const { status, stderr } = spawnSync(programPath("helm"), args, { encoding: "utf8" });
    expect([status, stderr.includes("requires kubeVersion")]).toEqual([code, code === 1]);
  });

  test("uses a local image, and takes pull secrets in each usual form", (context) => {
    needsPrograms(context, "helm");
    expect(podOf().container).toMatchObject({ imagePullPolicy: "IfNotPresent" });
    expect(podOf("imagePullPolicy=Always").container).toMatchObject({ imagePullPolicy: "Always" });
    for (const setting of ["imagePullSecrets={a}", "imagePullSecrets[0].name=a", "imagePullSecrets=a"])
      expect(podOf(setting).pod.imagePullSecrets).toEqual([{ name: "a" }]);
  });

  test("admits Prometheus and clients from other namespaces, but not to the peer port", (context) => {
    needsPrograms(context, "helm");
    const from = (...values: string[]) => ({
      namespaceSelector: {
        matchExpressions: [{ key: "kubernetes.io/metadata.name", operator: "In", values }],
      },
    });
    const all = render("monitoringNamespaces=monitoring", "clientNamespaces={shop,7}");
    expect(all.find(({ kind }) => kind === "NetworkPolicy")!.spec).toHaveProperty("ingress", [
      { from: [{ podSelector: { matchLabels: { app: "ringcache" } } }], ports: [{ port: "peers" }] },
      {
        from: [{ podSelector: {} }, from("shop", "7")],
        ports: [{ port: "http" }, { port: "redis" }, { port: "redis-cluster" }],
      },
      { from: [from("monitoring")], ports: [{ port: "http" }] },
    ]);
  });

  test("renders valid node options with TLS, a ServiceMonitor and no storage", (context) => {
    needsPrograms(context, "helm");
    const all = render(
      "storage=",
      "tls=cert",
      "backups=2",
      "options.peerTls=certificate",
      "serviceMonitor=reader",
      "serviceMonitorLabels.release=stack",
    );
    expect(all.find(({ kind }) => kind === "ServiceMonitor")!.metadata).toMatchObject({
      labels: { app: "ringcache", release: "stack" },
    });
    const pod = all.find(({ kind }) => kind === "StatefulSet")!.spec.template.spec;
    expect(forbidden(pod)).toEqual([]);
    const [container] = pod.containers as unknown as [Container];
    const given = container.env.flatMap(({ name, value }) => (value === undefined ? [] : [[name, value]]));
    const values = startWith(Object.fromEntries(given) as Record<string, string>);
    expect([values.data, values.backups, values["peer-tls"]]).toEqual(["", 2, "certificate"]);
    expect(container.volumeMounts.map(({ mountPath }) => mountPath)).toContain(dirname(values["tls-cert"]));
  });
});
