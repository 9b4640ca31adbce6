// Decides which operations to offer.
import type { Capability } from "../../api/capabilities";
import { useReach } from "../../api/rules";
import type { Backend } from "./backend";
import type { Operation } from "./openapi";

const CAPABILITIES: Record<Operation["method"], Capability[]> = {
  GET: ["read"],
  LIST: ["list"],
  POST: ["create", "update"],
  PATCH: ["patch"],
  DELETE: ["delete"],
};
/** The server accepts these without a token. */
const OPEN_PATHS = /^sys\/wrapping\/lookup$/;

/** An operation, and the values of its parameters that are known. */
export type Call = readonly [operation: Operation | undefined, values?: readonly (string | undefined)[]];

export interface Allowed {
  (call: Call): boolean;
  ready: boolean;
}

/** Returns whether the token may make each of `calls`. */
export function useAllowed(backend: Backend, calls: readonly Call[]): Allowed {
  const reach = useReach([
    ...new Set(calls.flatMap(([operation, values]) => (operation ? [backend.path(operation, values)] : []))),
  ]);
  const allowed = ([operation, values]: Call) => {
    if (!operation) return false;
    const path = backend.path(operation, values);
    return (
      OPEN_PATHS.test(path) ||
      (reach(path, ...CAPABILITIES[operation.method]) && (!operation.sudo || reach(path, "sudo")))
    );
  };
  return Object.assign(allowed, { ready: reach.ready });
}
