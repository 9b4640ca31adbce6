// An HTTP/2 proxy that injects faults into calls, and always responds to pings itself.
// Usage: node ingress.mjs NODE_URL CA_FILE. ingress.py controls it with the driver protocol.
import { once } from "node:events";
import { readFileSync } from "node:fs";
import http2 from "node:http2";
import { createInterface } from "node:readline";

const { NGHTTP2_CANCEL, NGHTTP2_FLAG_END_STREAM, NGHTTP2_INTERNAL_ERROR } = http2.constants;
const [nodeUrl, caFile] = process.argv.slice(2);

const paths = [];
const openCalls = new Set();
const connections = new Set();
let stalledConnections = new Set();
let fault = {};
let unanswered = 0;
let connection;

function ignore() {}

function connectToNode() {
  if (!connection || connection.closed || connection.destroyed) {
    connection = http2.connect(nodeUrl, { ca: readFileSync(caFile) }).on("error", ignore);
  }
  return connection;
}

function sendToNode(client, headers) {
  const node = connectToNode().request({ ...headers, ":scheme": "https" });
  node.on("error", ignore);
  client.on("close", () => node.close(NGHTTP2_CANCEL));
  return client.pipe(node);
}

function discard(client) {
  client.on("data", () => unanswered++).resume();
}

function respond(client, { headers, body }) {
  if (client.closed || client.destroyed) return;

  client.resume();
  client.respond(headers, { endStream: !body });
  if (body) client.end(body);
}

function forward(client, headers) {
  const node = sendToNode(client, headers);
  const call = { client, node, isSilent: false };
  openCalls.add(call);
  client.on("close", () => openCalls.delete(call));

  function relay(event, action) {
    node.on(event, (...values) => {
      if (!call.isSilent && client.writable && !client.closed) action(...values);
    });
  }

  relay("response", (response, flags) => {
    const endStream = Boolean(flags & NGHTTP2_FLAG_END_STREAM);
    client.respond(response, { endStream, waitForTrailers: !endStream });
  });

  let chunks = 0;
  relay("data", (chunk) => {
    const isProgress = chunks++ > 0 && headers[":path"].endsWith("/Watch");
    if (!(isProgress && fault.drop_progress)) client.write(chunk);
  });

  let trailers = {};
  relay("trailers", (received) => (trailers = received));
  client.on("wantTrailers", () => client.sendTrailers(trailers));
  relay("end", () => client.headersSent && client.end());
  relay("close", () => client.close(NGHTTP2_INTERNAL_ERROR));
}

function serve(client, headers) {
  client.on("error", ignore);
  paths.push(headers[":path"]);
  connections.add(client.session);

  const { hang, response, apply, delay_ms, only_once } = headers[":path"].includes(fault.method ?? "/") ? fault : {};
  if (only_once) fault = {};

  if (hang || stalledConnections.has(client.session)) {
    discard(client);
  } else if (apply) {
    sendToNode(client, headers).resume().on("end", () => respond(client, response));
  } else if (response) {
    respond(client, response);
  } else if (delay_ms) {
    setTimeout(() => client.destroyed || forward(client, headers), delay_ms);
  } else {
    forward(client, headers);
  }
}

const server = http2.createServer().on("stream", serve).listen(0, "127.0.0.1");
await once(server, "listening");

const operations = {
  port: () => server.address().port,
  paths: () => paths,
  unanswered: () => unanswered,
  fault(request) {
    fault = request;
  },
  reset() {
    for (const { client } of openCalls) client.destroy(new Error("reset"));
  },
  connections: () => [...connections].filter((one) => !one.destroyed).length,
  stall_connections() {
    stalledConnections = new Set(connections);
  },
  silence() {
    for (const call of openCalls) {
      call.isSilent = true;
      discard(call.client.unpipe(call.node));
    }
  },
};

for await (const line of createInterface(process.stdin)) {
  const request = JSON.parse(line);
  console.log(JSON.stringify({ ok: operations[request.op](request) ?? {} }));
}
process.exit();
