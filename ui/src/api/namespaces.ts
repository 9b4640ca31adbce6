// Finds the namespaces that a token can use.
import { NamespaceListing, NamespaceService } from "../gen/tenure/v1/namespace_pb";
import { NAMESPACE_HEADER, namespaceLabel, ROOT } from "../lib/namespace";
import { orElse, toApiError } from "./errors";
import { client, inNamespace } from "./grpc";
import { read } from "./http";

/** The server does not distinguish an unknown namespace from a forbidden one. */
export type NamespaceStatus = "open" | "deleting" | "inaccessible";

export function describeInaccessible(namespace: string): string {
  return namespace === ROOT
    ? "Your token belongs to a namespace, and cannot be used in the root."
    : `The namespace ${namespaceLabel(namespace)} does not exist, or your token has no access to it.`;
}

/** Returns whether the token can use the namespace. This needs no capability. */
export async function namespaceStatus(namespace: string, token: string): Promise<NamespaceStatus> {
  const headers = { "x-vault-token": token, [NAMESPACE_HEADER]: namespace };

  try {
    await client(NamespaceService).listNamespaces({ listing: NamespaceListing.VISIBLE, pageSize: 1 }, { headers });
    return "open";
  } catch (cause) {
    const error = toApiError(cause);

    if (error.reason === "NAMESPACE_CLOSING") return "deleting";
    if (error.kind === "denied" || error.kind === "unauthenticated") return "inaccessible";
    throw error;
  }
}

/** Returns the full paths of the children in which the session's token has a capability. */
export async function visibleChildren(namespace: string, signal: AbortSignal): Promise<string[]> {
  const request = read<{ keys: string[] }>("sys/internal/ui/namespaces", { namespace, signal });
  const { keys } = await orElse(request, { keys: [] }, "denied", "not-found");

  return keys.map((name) => namespace + name);
}

/** Returns whether the namespace has descendants, including any that the token cannot see. */
export async function hasDescendants(namespace: string, signal: AbortSignal): Promise<boolean> {
  const request = { listing: NamespaceListing.VISIBLE_DESCENDANTS, pageSize: 1 };
  const page = await client(NamespaceService).listNamespaces(request, inNamespace(namespace, signal));

  return page.namespaces.length > 0 || page.hasHidden;
}

/** Returns whether the warnings of a list or a count report that it leaves out descendant namespaces. */
export function omitsDescendants(warnings: readonly string[]): boolean {
  return warnings.some((warning) => warning.startsWith("descendant namespaces are not included"));
}
