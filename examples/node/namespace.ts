import { Metadata } from "@grpc/grpc-js";
import { call, connect } from "./connect";
import { CheckNamespaceSupportResponse, NamespaceServiceClient } from "./tenure/v1/namespace";

const CHECK_TIMEOUT_MS = 30_000;

/** Returns the configured namespace, such as `shop/eu/`, or "" for the root. The server validates it. */
function configuredNamespace(): string {
  const value = process.env.TENURE_NAMESPACE || process.env.BAO_NAMESPACE || process.env.VAULT_NAMESPACE || "";
  if (/^[ \t\r\n]*[/ ]*(root)?[/ ]*[ \t\r\n]*$/.test(value)) return "";

  return `${value.replace(/^\/|\/$/g, "")}/`;
}

/**
 * Returns the metadata that selects the namespace, once the server has confirmed that it receives it.
 * Behind a proxy that drops this metadata, calls would use the root's secrets.
 */
export async function namespaceMetadata(): Promise<Metadata> {
  const metadata = new Metadata();
  const namespace = configuredNamespace();
  if (!namespace) return metadata;

  metadata.set("x-vault-namespace", namespace);
  const options = { deadline: Date.now() + CHECK_TIMEOUT_MS };
  const { namespacePath } = await call<CheckNamespaceSupportResponse>((done) =>
    connect(NamespaceServiceClient).checkNamespaceSupport({}, metadata, options, done),
  );

  if (namespacePath !== namespace) {
    throw new Error(`the server did not receive the namespace ${namespace}; check whether a proxy changes x-vault-namespace`);
  }
  return metadata;
}
