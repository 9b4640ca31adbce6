// Writes a secret forever through the example's channel, and prints each new version.
import { randomUUID } from "node:crypto";
import { call, connect } from "./connect";
import { Session } from "./session";
import { GetSecretResponse, KvServiceClient } from "./tenure/v1/kv";

async function main() {
  const [{ token }, kv, path] = [await Session.start(), connect(KvServiceClient), "example/writer"];
  for (;;) {
    await call((done) => kv.putSecret({ path, json: "{}", requestId: randomUUID() }, token, done));
    const { secret } = await call<GetSecretResponse>((done) => kv.getSecret({ path }, token, done));
    console.log(`${secret?.version}`);
  }
}

void main();
