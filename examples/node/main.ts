// Logs in, writes and reads a secret, and encrypts and decrypts a message.
import { randomUUID } from "node:crypto";
import { call, channel, connect, logIn } from "./connect";
import { GetSecretResponse, KvServiceClient } from "./tenure/v1/kv";
import { DecryptResponse, EncryptResponse, TransitServiceClient } from "./tenure/v1/transit";

async function main() {
  const token = await logIn();

  const [kv, path] = [connect(KvServiceClient), "example/node"];
  await call((done) => kv.putSecret({ path, data: { password: "abc" }, requestId: randomUUID() }, token, done));
  const { secret } = await call<GetSecretResponse>((done) => kv.getSecret({ path }, token, done));
  console.log(`version ${secret?.version}: ${secret?.data?.password}`);

  const [transit, key, plaintext] = [connect(TransitServiceClient), "example", Buffer.from("hello")];
  const { ciphertext } = await call<EncryptResponse>((done) => transit.encrypt({ key, plaintext }, token, done));
  const decrypted = await call<DecryptResponse>((done) => transit.decrypt({ key, ciphertext }, token, done));
  console.log(`decrypted: ${decrypted.plaintext}`);
}

main().finally(() => channel.close());
