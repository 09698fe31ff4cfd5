/** Serves Payload's REST API with the handler that its Next.js routes call. */
import { createServer } from "node:http";
import { buffer } from "node:stream/consumers";
import { getPayload, handleEndpoints } from "payload";
import { config } from "./config.mjs";

await getPayload({ config });

createServer(async (incoming, outgoing) => {
  const { method, headers, url } = incoming;
  const body = method === "GET" ? undefined : await buffer(incoming);
  const request = new Request(`http://${headers.host}${url}`, { method, headers, body });
  const response = await handleEndpoints({ config, request });
  outgoing.writeHead(response.status, Object.fromEntries(response.headers));
  outgoing.end(Buffer.from(await response.arrayBuffer()));
}).listen(Number(process.env.PORT), "127.0.0.1", () => console.log("ready"));
