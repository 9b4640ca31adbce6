// Runs the example's login against servers that fail the namespace check. Listens on TENURE_ADDR.
import assert from "node:assert/strict";
import { sendUnaryData, Server, ServerCredentials } from "@grpc/grpc-js";
import { call, channel } from "./connect";
import { Session } from "./session";
import { NamespaceServiceService } from "./tenure/v1/namespace";

async function main(): Promise<void> {
  const server = new Server();
  await call((done) => server.bindAsync(new URL(process.env.TENURE_ADDR!).host, ServerCredentials.createInsecure(), done));
  await assert.rejects(Session.start(), /UNIMPLEMENTED/);

  server.addService(NamespaceServiceService, {
    checkNamespaceSupport: (_: unknown, respond: sendUnaryData<object>) => respond(null, {}),
  });
  await assert.rejects(Session.start(), /did not receive the namespace shop\//);

  channel.close();
  server.forceShutdown();
}

void main();
