/**
 * A process with only TLS peer links, for tests that kill it. It reports its port and keeps a link to the
 * node at the port in its argument.
 */

import { systemRuntime as runtime } from "../../build/base/runtime.js";
import { Peers } from "../../build/peers/peers.js";
import { TlsTransport } from "../../build/peers/tls.js";

const log = { debug() {}, info() {}, warn() {}, error() {} };
const self = { id: "b", incarnation: "b1" };
const transport = new TlsTransport({ protection: "secret" });
const peers = new Peers({ runtime, transport, log, clusterName: "p", self, secret: Buffer.alloc(32, 1) });
peers.handle(1, (request) => request.reply(request.payload));
const { port } = await peers.listen("127.0.0.1", 0);
peers.retain([{ id: "a", incarnation: "a1", host: "127.0.0.1", port: Number(process.argv[2]) }]);
process.send(port);
