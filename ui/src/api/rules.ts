// The token's merged policy rules, which tell where it may go before any name is known.
import { useLoad } from "../lib/hooks";
import { pageNamespace } from "../lib/namespace";
import { type Capability, loadCan } from "./capabilities";
import { orElse } from "./errors";
import { read } from "./http";
import { policyScope, session } from "./session";

const CACHE_MILLISECONDS = 10_000;
/** Stands for one unknown segment in a path. */
export const ANY = "{}";
/** A name that no rule is likely to single out. */
const PROBE = "~";

export interface Rule {
  /** The segments of the pattern, without a trailing "*". "+" matches any segment. */
  segments: string[];
  /** Whether the pattern ends with "*", so that its last segment is a prefix. */
  glob: boolean;
  capabilities: string[];
}

type Paths = Record<string, { capabilities: string[] }>;

/** Converts a rule for paths from the root, as the server returns it. Returns none if it cannot apply here. */
function inPageNamespace(rule: Rule): Rule[] {
  const names = pageNamespace.split("/").slice(0, -1);
  if (!names.every((name, index) => segmentMatches(rule, index, name))) return [];

  const segments = rule.segments.slice(names.length);
  if (segments.length > 0) return [{ ...rule, segments }];

  return rule.glob ? [{ ...rule, segments: [""] }] : [];
}

async function fetchRules(): Promise<Rule[]> {
  const { namespace } = policyScope();
  const acl = await orElse(
    read<{ root: boolean; exact_paths?: Paths; glob_paths?: Paths }>("sys/internal/ui/resultant-acl", { namespace }),
    undefined,
    "denied",
  );
  // A token that may not read its rules is shown everything, and the server decides.
  if (!acl || acl.root) return [{ segments: [""], glob: true, capabilities: [acl ? "root" : "unknown"] }];
  const exact = Object.entries(acl.exact_paths ?? {}).map(([path, rule]) => ({
    ...rule,
    segments: path.split("/"),
    glob: false,
  }));
  const globs = Object.entries(acl.glob_paths ?? {}).map(([path, rule]) => {
    // As in Vault, the "*" is left out unless the pattern has a "+" segment.
    const glob = path.endsWith("*") || !path.split("/").includes("+");
    return { ...rule, segments: path.replace(/\*$/, "").split("/"), glob };
  });
  return [...exact, ...globs].filter((rule) => !rule.capabilities.includes("deny")).flatMap(inPageNamespace);
}

let cached: { rules: Promise<Rule[]>; until: number } | undefined;
session.subscribe(() => (cached = undefined));

/** Returns the rules that grant something. */
export function loadRules(): Promise<Rule[]> {
  if (!cached || cached.until < Date.now()) {
    cached = { rules: fetchRules(), until: Date.now() + CACHE_MILLISECONDS };
    cached.rules.catch(() => (cached = undefined));
  }
  return cached.rules;
}

/** Returns whether the rule's segment at `index` matches `segment`. */
export function segmentMatches({ segments, glob }: Rule, index: number, segment: string): boolean {
  const last = segments.length - 1;
  if (index > last) return glob;
  const pattern = segments[index] ?? "";
  return (
    segment === ANY || pattern === "+" || (glob && index === last ? segment.startsWith(pattern) : segment === pattern)
  );
}

function matches(rule: Rule, path: string): boolean {
  const segments = path.split("/");
  return (
    segments.length >= rule.segments.length && segments.every((segment, index) => segmentMatches(rule, index, segment))
  );
}

export interface Reach {
  /** Whether the token has any of the capabilities on the path, for some value of each `ANY`. */
  (path: string, ...anyOf: Capability[]): boolean;
  ready: boolean;
}

/** Like `loadCan`, for paths that may contain `ANY`. */
export async function loadReach(paths: readonly string[]): Promise<Reach> {
  const probe = (path: string) => path.replaceAll(ANY, PROBE);
  const [can, rules] = await Promise.all([loadCan(paths.map(probe)), loadRules().catch((): Rule[] => [])]);

  const reach = (path: string, ...anyOf: Capability[]) => {
    const grantsSomeNames = (rule: Rule) =>
      anyOf.some((each) => rule.capabilities.includes(each)) && matches(rule, path) && !matches(rule, probe(path));
    return can(probe(path), ...anyOf) || rules.some(grantsSomeNames);
  };

  return Object.assign(reach, { ready: true });
}

/** Like `useCan`, for paths that may contain `ANY`. */
export function useReach(paths: readonly string[]): Reach {
  return useLoad(() => loadReach(paths), [JSON.stringify(paths)]).data ?? Object.assign(() => false, { ready: false });
}
