/** A real nginx, which runs unprivileged in a temporary folder. */
import { freePort } from "../free-port.ts";
import { ServerFolder } from "./unprivileged-server.ts";

export interface Nginx {
  readonly port: number;
  stop(): Promise<void>;
}

/** `locations` goes into the `server` block, and `upstreams` beside it. All other settings that affect requests are defaults. */
export async function startNginx(locations: string, upstreams = ""): Promise<Nginx> {
  const folder = new ServerFolder("nginx");
  const port = await freePort();
  const temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
  const config = folder.write(
    "nginx.conf",
    `daemon off; master_process off; pid nginx.pid; error_log stderr notice;
    events {}
    http {
      access_log off;
      ${temporary.map((name) => `${name}_temp_path ${name};`).join(" ")}
      ${upstreams}
      server { listen 127.0.0.1:${port}; ${locations} }
    }`,
  );
  // It logs its version after it has opened the port.
  await folder.start(["-p", folder.path, "-c", config, "-e", "stderr"], /nginx\/\d/);
  return {
    port,
    async stop() {
      await folder.end("SIGTERM");
      folder.remove();
    },
  };
}
