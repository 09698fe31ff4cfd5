/** Forwards a port on 127.0.0.1 to another host, like `ssh -L`. Arguments: LOCAL_PORT, then HOST PORT or a Unix socket. */
import { connect, createServer } from "node:net";

const [port, host, hostPort] = process.argv.slice(2);
createServer((near) => {
  const far = hostPort === undefined ? connect(host) : connect(Number(hostPort), host);
  near.pipe(far).pipe(near);
  for (const [one, other] of [
    [near, far],
    [far, near],
  ]) {
    one.on("error", () => {});
    one.on("close", () => other.destroy());
  }
}).listen(Number(port), "127.0.0.1", () => console.log("open"));
