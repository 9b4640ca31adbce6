import { readFileSync } from "node:fs";
import { Channel, ClientOptions, credentials, Metadata } from "@grpc/grpc-js";
import { AuthServiceClient, LoginAppRoleResponse } from "./tenure/v1/auth";

// If a DNS name resolves to all nodes, use "dns:///name:8200" instead.
const target = "ipv4:" + process.env.TENURE_ADDR!.replaceAll("http://", "");
// Only for a dev cluster. Otherwise use credentials.createSsl.
const security = credentials.createInsecure();
export const channel = new Channel(target, security, {
  "grpc.service_config": readFileSync("../service_config.json", "utf8"),
  "grpc.keepalive_time_ms": 10_000,
  "grpc.keepalive_timeout_ms": 5_000,
  "grpc.keepalive_permit_without_calls": 1,
});

/** Creates a service's client on the shared channel. */
export function connect<C>(Client: new (target: string, security: any, options: ClientOptions) => C): C {
  return new Client(target, security, { channelOverride: channel });
}

/** Starts a unary call, and returns its response as a promise. */
export function call<R>(start: (done: (error: Error | null, response: R) => void) => unknown): Promise<R> {
  return new Promise((resolve, reject) => start((error, response) => (error ? reject(error) : resolve(response))));
}

/** Logs in, and returns metadata that holds the token. */
export async function logIn(): Promise<Metadata> {
  const request = { roleId: process.env.ROLE_ID, secretId: process.env.SECRET_ID };
  const login = await call<LoginAppRoleResponse>((done) => connect(AuthServiceClient).loginAppRole(request, done));
  const metadata = new Metadata();
  metadata.set("authorization", `Bearer ${login.auth?.clientToken}`);
  return metadata;
}
