import { ApiError } from "../../api/errors";
import { request } from "../../api/http";
import { ANY } from "../../api/rules";
import { session } from "../../api/session";
import { pageNamespace, ROOT } from "../../lib/namespace";
import { type MountType, type OpenApi, type Operation, operations } from "./openapi";

/** The endpoints that concern the whole cluster. A namespace's document lists them, but the server rejects them. */
const ROOT_ONLY =
  /^sys\/(audit|cluster-version|config\/auditing|expiration|generate-root|ha-status|init|key-status|metrics|quotas|recovery-unseal|rekey|rotate|(un)?seal$|step-down|storage|version-history)/;

let cached: OpenApi | undefined;
session.subscribe(() => (cached = undefined));

/** The endpoints of one mount, or of the system. */
export class Backend {
  private constructor(
    /** The API path that templates are relative to. */
    readonly prefix: string,
    readonly operations: readonly Operation[],
    /** The secrets engines and auth methods that the server can enable. */
    readonly mountTypes: readonly MountType[],
  ) {}

  /** `documented` is the backend's prefix in the document, which describes each type of mount once. */
  static async load(prefix: string, documented: string, signal: AbortSignal): Promise<Backend> {
    // The document has only the types that were mounted when it was fetched.
    if (!cached || operations(cached, documented).length === 0) {
      cached = await request<OpenApi>("GET", "sys/internal/specs/openapi", {
        query: { generic_mount_paths: "true" },
        signal,
      });
    }

    const offered = operations(cached, documented).filter(
      ({ template }) => pageNamespace === ROOT || !ROOT_ONLY.test(prefix + template),
    );
    return new Backend(prefix, offered, cached["x-tenure-mount-types"] ?? []);
  }

  find(method: Operation["method"], shape: string): Operation | undefined {
    return this.operations.find((operation) => operation.method === method && operation.shape === shape);
  }

  /** Throws if a value has a slash that would send the request to another endpoint. */
  checkParameters(operation: Operation, values: readonly string[]): void {
    const path = this.path(operation, values).slice(this.prefix.length);
    const literalLength = ({ shape }: Operation) => shape.replaceAll(ANY, "").length;
    const shadows = (other: Operation) =>
      literalLength(other) > literalLength(operation) &&
      new RegExp(`^${other.shape.replaceAll(ANY, ".+")}$`, "s").test(path);
    for (const [index, name] of operation.parameters.entries()) {
      if (!values[index]?.includes("/")) continue;
      if (!operation.multiSegment.includes(name))
        throw new ApiError("invalid", `${values[index]} is not a valid name: it cannot contain a slash.`);
      if (this.operations.some(shadows))
        throw new ApiError("invalid", `${this.prefix}${path} is the path of another endpoint. Choose another name.`);
    }
  }

  /** Returns the operation's API path. Parameters without a value become `ANY`. */
  path({ shape }: Operation, values: readonly (string | undefined)[] = []): string {
    let index = 0;
    return this.prefix + shape.replaceAll(ANY, () => values[index++] || ANY);
  }
}
