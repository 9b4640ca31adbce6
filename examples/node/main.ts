// Logs in, writes and reads a secret, encrypts and decrypts a message, and then follows the secret.
import { randomUUID } from "node:crypto";
import { call, channel, connect, describe } from "./connect";
import { Session } from "./session";
import { GetSecretResponse, KvServiceClient } from "./tenure/v1/kv";
import { DecryptResponse, EncryptResponse, TransitServiceClient } from "./tenure/v1/transit";
import { watch } from "./watch";

async function main() {
  const session = await Session.start();

  const [kv, path] = [connect(KvServiceClient), "example/node"];
  await call((done) => kv.putSecret({ path, data: { password: "abc" }, requestId: randomUUID() }, session.token, done));
  const { secret } = await call<GetSecretResponse>((done) => kv.getSecret({ path }, session.token, done));
  console.log(`version ${secret?.version}: ${secret?.data?.password}`);

  const [transit, key, plaintext] = [connect(TransitServiceClient), "example", Buffer.from("hello")];
  const { ciphertext } = await call<EncryptResponse>((done) => transit.encrypt({ key, plaintext }, session.token, done));
  const decrypted = await call<DecryptResponse>((done) => transit.decrypt({ key, ciphertext }, session.token, done));
  console.log(`decrypted: ${decrypted.plaintext?.toString()}`);

  for await (const { latest, version, data } of watch(session, "secret", path)) {
    if (!latest || !data) continue;
    const { password } = JSON.parse(data.toString()) as { password?: string };
    console.log(`watched version ${version}: ${password}`);
  }
}

void main()
  .catch((error: unknown) => {
    console.error(describe(error));
    process.exitCode = 1;
  })
  .finally(() => channel.close());
