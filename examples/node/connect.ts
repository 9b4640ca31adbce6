import { readFileSync } from "node:fs";
import { Channel, ChannelCredentials, ClientOptions, credentials, ServiceError } from "@grpc/grpc-js";

const nodes = process.env.TENURE_ADDR!.split(",").map((address) => new URL(address));
// Use one DNS name that resolves to all nodes, or their IPv4 addresses. Every node's certificate must
// be valid for `serverName`, or without it, for the first address.
const target = (nodes.length === 1 ? "dns:///" : "ipv4:") + nodes.map((node) => node.host).join(",");
// Node 26 rejects an IP address as the TLS server name, so set this if the addresses are IP addresses.
const serverName = process.env.TENURE_TLS_SERVER_NAME;
const caFile = process.env.TENURE_CACERT;
// Only a dev cluster has no TLS.
const security = nodes.every((node) => node.protocol === "http:")
  ? credentials.createInsecure()
  : credentials.createSsl(caFile ? readFileSync(caFile) : null);
export const channel = new Channel(target, security, {
  "grpc.service_config": readFileSync("../service_config.json", "utf8"),
  "grpc.keepalive_time_ms": 10_000,
  "grpc.keepalive_timeout_ms": 5_000,
  "grpc.keepalive_permit_without_calls": 1,
  ...(serverName ? { "grpc.ssl_target_name_override": serverName } : {}),
});

/** Creates a service's client on the shared channel. */
export function connect<C>(Client: new (target: string, security: ChannelCredentials, options: ClientOptions) => C): C {
  return new Client(target, security, { channelOverride: channel });
}

/** Starts a unary call, and returns its response as a promise. */
export function call<R>(start: (done: (error: Error | null, response: R) => void) => unknown): Promise<R> {
  return new Promise((resolve, reject) => start((error, response) => (error ? reject(error) : resolve(response))));
}

/** Returns an error's message and, for a failed call, its reason and whether it may have been applied. */
export function describe(error: unknown): string {
  const { message, metadata } = error as Partial<ServiceError>;
  if (!metadata) return String(error);

  // A timeout or a broken connection has neither trailer.
  const reason = metadata.get("tenure-reason")[0]?.toString() ?? "unknown";
  const applied = metadata.get("tenure-applied")[0]?.toString() ?? "maybe";
  return `${message} (reason: ${reason}, applied: ${applied})`;
}
