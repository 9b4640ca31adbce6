// Shows capabilities, and the rule that decides them.
import type { ComponentChildren } from "preact";
import { Badge, type Tone } from "../../components/controls";
import type { DecidingRule, PathCapabilities } from "../../gen/tenure/v1/policy_pb";

const TONES: Record<string, Tone> = { deny: "danger", sudo: "warning", root: "warning" };

export function Capabilities({ names }: { names: readonly string[] }) {
  return (
    <span class="capabilities">
      {names.map((name) => (
        <Badge key={name} tone={TONES[name] ?? "success"}>
          {name}
        </Badge>
      ))}
    </span>
  );
}

function Reason({ entry: { rule, capabilities } }: { entry: PathCapabilities }) {
  if (capabilities.includes("root")) return <>The root policy allows everything.</>;
  if (!rule) return <>Showing the deciding rule requires permission to read the token's policies.</>;
  const policies = rule.policies.length > 0 && ` in ${rule.policies.join(", ")}`;
  if (rule.path === "") return <>No rule{policies} matches this path.</>;
  const constraints = [
    ["Allows only", rule.allowedParameters],
    ["Restricts", rule.deniedParameters],
    ["Requires", rule.requiredParameters],
  ] as const;
  return (
    <>
      Decided by <code>{rule.path}</code>
      {policies}.
      {constraints.map(([verb, names]) => names.length > 0 && ` ${verb} the parameters ${names.join(", ")}.`)}
    </>
  );
}

interface DecisionsProps {
  entries: readonly PathCapabilities[];
  /** Whether the entries belong to earlier input. They then keep their space, but are hidden. */
  stale: boolean;
  /** The capabilities without the unsaved changes, in the same order. */
  before?: readonly PathCapabilities[];
  /** Renders a link to a rule. */
  locate?: (rule: DecidingRule) => ComponentChildren;
}

export function Decisions({ entries, stale, before, locate }: DecisionsProps) {
  return (
    <ul class="decisions" aria-label="Results" aria-live="polite" aria-busy={stale}>
      {entries.map((entry, index) => {
        const previous = before?.[index]?.capabilities.join(", ");
        return (
          <li key={entry.path}>
            <div class="row spread">
              <code>{entry.path}</code>
              <Capabilities names={entry.capabilities} />
            </div>
            <div class="hint">
              <Reason entry={entry} /> {entry.rule && locate?.(entry.rule)}
            </div>
            {previous !== undefined && previous !== entry.capabilities.join(", ") && (
              <div class="hint warning-text">Changed. With the saved policy: {previous}.</div>
            )}
          </li>
        );
      })}
    </ul>
  );
}
