import { request } from "../../api/http";
import { ANY } from "../../api/rules";
import { session } from "../../api/session";
import { type OpenApi, type Operation, operations } from "./openapi";

let cached: OpenApi | undefined;
session.subscribe(() => (cached = undefined));

/** The endpoints of one mount, or of the system. */
export class Backend {
  private constructor(
    /** The API path that templates are relative to. */
    readonly prefix: string,
    readonly operations: readonly Operation[],
  ) {}

  /** `documented` is the backend's prefix in the document, which describes each type of mount once. */
  static async load(prefix: string, documented: string, signal: AbortSignal): Promise<Backend> {
    // The document has only the types that were mounted when it was fetched.
    if (!cached || operations(cached, documented).length === 0) {
      cached = await request<OpenApi>("GET", "sys/internal/specs/openapi", { query: { generic_mount_paths: "true" }, signal });
    }
    return new Backend(prefix, operations(cached, documented));
  }

  find(method: Operation["method"], shape: string): Operation | undefined {
    return this.operations.find((operation) => operation.method === method && operation.shape === shape);
  }

  /** Returns the operation's API path. Parameters without a value become `ANY`. */
  path({ shape }: Operation, values: readonly (string | undefined)[] = []): string {
    let index = 0;
    return this.prefix + shape.replaceAll(ANY, () => values[index++] || ANY);
  }
}
