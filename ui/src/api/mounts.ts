// The mounts that the token can see.
import { compareText } from "../lib/format";
import { read } from "./http";

export interface Mount {
  /** With a trailing slash, and for an auth method without "auth/". */
  path: string;
  type: string;
  description: string;
  accessor?: string;
  options?: Record<string, string> | null;
}

export type MountTable = Record<string, Omit<Mount, "path">>;

export function sortedMounts(table: MountTable = {}): Mount[] {
  return Object.entries(table)
    .map(([path, mount]) => ({ ...mount, path }))
    .sort((a, b) => compareText(a.path, b.path));
}

/** Returns the mounts in which the token has a capability. Signed out, returns the advertised auth methods. */
export async function visibleMounts(
  signal: AbortSignal,
  namespace?: string,
): Promise<{ secret: Mount[]; auth: Mount[] }> {
  const tables = await read<{ secret?: MountTable; auth?: MountTable }>("sys/internal/ui/mounts", {
    signal,
    namespace,
  });
  return { secret: sortedMounts(tables.secret), auth: sortedMounts(tables.auth) };
}
