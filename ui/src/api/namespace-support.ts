// Checks that a request will run in the namespace that it names. Behind a proxy that drops the header, it would
// run in the root.
import { Code, ConnectError, createClient } from "@connectrpc/connect";
import { createGrpcWebTransport } from "@connectrpc/connect-web";
import { NamespaceService } from "../gen/tenure/v1/namespace_pb";
import { backoffMilliseconds, sleep } from "../lib/async";
import { NAMESPACE_HEADER, ROOT } from "../lib/namespace";
import { ApiError, toApiError } from "./errors";

const MAX_RETRIES = 6;
const TIMEOUT_MILLISECONDS = 10_000;

/** Sends no token. */
const service = createClient(NamespaceService, createGrpcWebTransport({ baseUrl: location.origin }));

/** The checks that have succeeded or are in progress, by namespace. */
const checks = new Map<string, Promise<void>>();

function explain(cause: unknown): ApiError {
  const { code } = ConnectError.from(cause);
  if (code === Code.Unimplemented || code === Code.NotFound)
    return new ApiError("invalid", "The namespace cannot be checked. A proxy may block gRPC-Web.");

  const error = toApiError(cause);
  return error.transient ? error : new ApiError("invalid", `The namespace cannot be used: ${error.message}`);
}

/** Returns the namespace that the server received. */
async function echo(namespace: string): Promise<string> {
  const options = { headers: { [NAMESPACE_HEADER]: namespace }, timeoutMs: TIMEOUT_MILLISECONDS };

  for (let attempt = 0; ; attempt += 1) {
    try {
      return (await service.checkNamespaceSupport({}, options)).namespacePath;
    } catch (cause) {
      const error = explain(cause);
      if (!error.transient || attempt === MAX_RETRIES) throw error;

      await sleep(backoffMilliseconds(attempt));
    }
  }
}

async function check(namespace: string): Promise<void> {
  if ((await echo(namespace)) !== namespace)
    throw new ApiError("invalid", "A proxy removes or changes the X-Vault-Namespace header. It must forward it.");
}

/** Throws unless a request for the namespace may be sent. */
export async function requireNamespaceSupport(namespace: string): Promise<void> {
  if (namespace === ROOT) return;

  const result = checks.get(namespace) ?? check(namespace);
  checks.set(namespace, result);
  result.catch(() => checks.delete(namespace));

  await result;
}
