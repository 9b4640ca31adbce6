// Lists policies, and asks the server what a token or a draft may do.
import { orElse } from "../../api/errors";
import { client, inNamespace } from "../../api/grpc";
import { policyScope } from "../../api/session";
import { type EffectiveRule, type PathCapabilities, PolicyService } from "../../gen/tenure/v1/policy_pb";
import { compareText } from "../../lib/format";
import { pages } from "../../lib/progressive";

export const LIST_PATH = "sys/policies/acl/";
export const policyPath = (name: string) => LIST_PATH + name;

export const policies = client(PolicyService);

/** The policies that cannot be changed. `default` can be changed, but not deleted. */
export const FIXED_POLICIES = ["root", "response-wrapping"];

/** A policy as it is being edited. */
export interface Draft {
  name: string;
  policy: string;
  allowSlashesInIdentityTemplates: boolean;
  allowWildcardsInIdentityTemplates: boolean;
}

export function hasSameContent(left: Draft, right: Draft): boolean {
  const keys = ["policy", "allowSlashesInIdentityTemplates", "allowWildcardsInIdentityTemplates"] as const;
  return keys.every((key) => left[key] === right[key]);
}

export async function readPolicy(name: string, signal?: AbortSignal): Promise<Draft> {
  const {
    name: canonical,
    policy,
    allowSlashesInIdentityTemplates,
    allowWildcardsInIdentityTemplates,
  } = await policies.readPolicy({ name }, { signal });
  return { name: canonical, policy, allowSlashesInIdentityTemplates, allowWildcardsInIdentityTemplates };
}

export async function listPolicies(signal: AbortSignal): Promise<string[]> {
  const names = [];
  for await (const page of pages((position) => policies.listPolicies(position, { signal }))) names.push(...page.names);
  return names.sort(compareText);
}

export function splitNames(text: string): string[] {
  return text
    .split(",")
    .map((name) => name.trim())
    .filter(Boolean);
}

/** Returns the distinct paths in the lines of `text`. */
export function splitPaths(text: string): string[] {
  return [
    ...new Set(
      text
        .split("\n")
        .map((path) => path.trim())
        .filter(Boolean),
    ),
  ];
}

/** Returns the number of the first line that declares a rule for exactly this path. */
export function lineOfRule(policy: string, path: string): number | undefined {
  const quoted = JSON.stringify(path);
  const declares = (line: string) =>
    line.includes(quoted) && /^\s*(path\s*)?$/.test(line.slice(0, line.indexOf(quoted)));
  return policy.split("\n").findIndex(declares) + 1 || undefined;
}

/** Returns the caller's merged rules, with their paths as its policies have them. */
export async function loadOwnRules(signal: AbortSignal): Promise<{ root: boolean; rules: EffectiveRule[] }> {
  const { namespace } = policyScope();
  const { root, rules } = await policies.getEffectiveRules({}, inNamespace(namespace, signal));

  for (const rule of rules) if (rule.path.startsWith(namespace)) rule.path = rule.path.slice(namespace.length);
  return { root, rules };
}

function toPolicyText(rules: readonly EffectiveRule[]): string {
  // A literal "*" or "+" would become a wildcard.
  const expressible = rules.filter(({ path, wildcard }) => wildcard || !/\*$|(^|\/)\+(\/|$)/.test(path));
  return JSON.stringify({
    path: Object.fromEntries(expressible.map(({ path, capabilities }) => [path, { capabilities }])),
  });
}

/**
 * Returns a token's capabilities and the deciding rules. If the caller may not read the policies, the
 * rules of its own token come from its merged rules, without policy names. Other tokens get none.
 */
export async function explainAccess(
  paths: string[],
  accessor: string,
  namespace: string,
  signal: AbortSignal,
): Promise<PathCapabilities[]> {
  const options = inNamespace(namespace, signal);
  const target = accessor ? ({ case: "accessor", value: accessor } as const) : undefined;
  const explained = await orElse(
    policies.getCapabilities({ paths, target, explain: true }, options),
    undefined,
    "denied",
  );
  if (explained) return explained.paths;
  const plain = (await policies.getCapabilities({ paths, target }, options)).paths;
  const merged = accessor ? undefined : await orElse(loadOwnRules(signal), undefined, "denied");
  if (!merged) return plain;
  const checked = await orElse(
    policies.checkPolicy({ name: "merged", policy: toPolicyText(merged.rules), paths }, options),
    undefined,
    "denied",
    "invalid",
  );
  return plain.map((entry, index) => {
    const { rule, capabilities } = checked?.paths[index] ?? {};
    return rule && capabilities?.join() === entry.capabilities.join()
      ? { ...entry, rule: { ...rule, policies: [] } }
      : entry;
  });
}
