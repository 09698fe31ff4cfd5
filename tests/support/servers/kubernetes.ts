/** A Kubernetes control plane on loopback. It has no scheduler or kubelet, so pods are created but never run. */
import { execFile } from "node:child_process";
import { generateKeyPairSync, randomUUID } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { Agent, fetch } from "undici";
import { programPath } from "../../../scripts/programs.mjs";
import { freePort } from "../free-port.ts";
import { eventually, Program } from "../processes/node-process.ts";

export class ControlPlane {
  readonly #folder = mkdtempSync(join(tmpdir(), "ringcache-kubernetes-"));
  readonly #token = randomUUID();
  readonly #programs: Program[] = [];
  readonly #certificate = join(this.#folder, "apiserver.crt");
  readonly #kubeconfig = join(this.#folder, "kubeconfig");
  #url = "";

  async start(): Promise<void> {
    const [etcd, etcdPeer] = [`http://127.0.0.1:${await freePort()}`, `http://127.0.0.1:${await freePort()}`];
    this.#run(programPath("etcd"), {
      "data-dir": join(this.#folder, "etcd"),
      "listen-client-urls": etcd,
      "advertise-client-urls": etcd,
      "listen-peer-urls": etcdPeer,
    });
    const apiServer = programPath("kube-apiserver");
    await this.#startApiServer(apiServer, etcd);
    const cluster = { server: this.#url, "certificate-authority": this.#certificate };
    const config = {
      clusters: [{ name: "test", cluster }],
      users: [{ name: "test", user: { token: this.#token } }],
      contexts: [{ name: "test", context: { cluster: "test", user: "test" } }],
      "current-context": "test",
    };
    this.#write("kubeconfig", JSON.stringify(config));
    this.#run(join(dirname(apiServer), "kube-controller-manager"), {
      kubeconfig: this.#kubeconfig,
      controllers: "serviceaccount,statefulset,deployment,replicaset",
      "leader-elect": false,
      "secure-port": 0,
    });
  }

  /** Throws unless the response is a success. */
  async request<T>(path: string, manifest?: object): Promise<T> {
    const dispatcher = new Agent({ connect: { ca: readFileSync(this.#certificate) } });
    const headers = {
      authorization: `Bearer ${this.#token}`,
      "content-type": "application/apply-patch+yaml",
    };
    const patch = manifest && { method: "PATCH", body: JSON.stringify(manifest) };
    try {
      const response = await fetch(this.#url + path, { dispatcher, headers, ...patch });
      const text = await response.text();
      if (!response.ok) throw new Error(text);
      return JSON.parse(text);
    } finally {
      await dispatcher.close();
    }
  }

  /** Resolves with Helm's output, or rejects with its error. */
  async helm(...args: string[]): Promise<string> {
    const env = { HOME: this.#folder, KUBECONFIG: this.#kubeconfig };
    return (await promisify(execFile)(programPath("helm"), args, { env })).stdout;
  }

  async stop(): Promise<void> {
    await Promise.all(this.#programs.map((program) => program.kill()));
    rmSync(this.#folder, { recursive: true, force: true });
  }

  async #startApiServer(binary: string, etcd: string): Promise<void> {
    const port = await freePort();
    this.#url = `https://127.0.0.1:${port}`;
    const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
    const key = this.#write("accounts.key", String(privateKey.export({ type: "sec1", format: "pem" })));
    const server = this.#run(binary, {
      "etcd-servers": etcd,
      "bind-address": "127.0.0.1",
      "secure-port": port,
      // The reconciler refuses to advertise a loopback address.
      "advertise-address": "127.0.0.1",
      "endpoint-reconciler-type": "none",
      "cert-dir": this.#folder,
      "token-auth-file": this.#write("tokens.csv", `${this.#token},test,test,system:masters`),
      "service-account-issuer": this.#url,
      "service-account-key-file": key,
      "service-account-signing-key-file": key,
      "service-cluster-ip-range": "10.0.0.0/24",
    });
    const probe = () => this.request("/api/v1/namespaces/default");
    await eventually(probe, () => true, "the API server is ready", 120_000).catch((cause) => {
      throw new Error(server.stderr.slice(-2_000), { cause });
    });
  }

  #run(binary: string, flags: Record<string, unknown>): Program {
    const args = Object.entries(flags).map(([name, value]) => `--${name}=${value}`);
    const program = new Program(args, binary, [], "env");
    this.#programs.push(program);
    return program;
  }

  #write(name: string, text: string): string {
    writeFileSync(join(this.#folder, name), text);
    return join(this.#folder, name);
  }
}
