// Shows what a form is about to change.
import type { ComponentChildren } from "preact";
import { isObject, stringifyJson } from "../lib/json";
import { Mask } from "./values";

export interface ValueChange {
  label: string;
  before: unknown;
  after: unknown;
  /** Hides both values. */
  secret?: boolean;
}

const textOf = (value: unknown) =>
  typeof value === "string" ? value : typeof value === "boolean" ? (value ? "Yes" : "No") : stringifyJson(value);

/** Returns the parts of a value that are compared: the entries of a list or a map, or the lines of a text. */
function parts(value: unknown): string[] {
  if (value === undefined || value === null || value === "") return [];
  if (isObject(value)) return Object.entries(value).map(([key, each]) => `${key}=${textOf(each)}`);
  return Array.isArray(value) ? value.map(textOf) : textOf(value).split("\n");
}

/** Returns the parts of `all` that `other` lacks, or has less often. */
function without(all: string[], other: string[]): string[] {
  const unmatched = new Map<string, number>();
  for (const part of other) unmatched.set(part, (unmatched.get(part) ?? 0) + 1);
  return all.filter((part) => {
    const count = unmatched.get(part) ?? 0;
    unmatched.set(part, count - 1);
    return count <= 0;
  });
}

function Difference({ before, after, secret }: ValueChange): ComponentChildren {
  const [old, next] = [parts(before), parts(after)];
  if (secret || /PRIVATE KEY-----/.test([...old, ...next].join()))
    return next.length === 0 ? (
      <del>Cleared</del>
    ) : (
      <ins>
        <Mask />
      </ins>
    );
  const [removed, added] = [without(old, next), without(next, old)];
  if (removed.length + added.length === 0)
    return <span class="muted">{old.join() === next.join() ? "Same as before" : "Reordered"}</span>;
  return (
    <>
      {removed.map((part, index) => (
        <del key={`-${index}`}>{part}</del>
      ))}
      {added.map((part, index) => (
        <ins key={`+${index}`}>{part}</ins>
      ))}
    </>
  );
}

export function Changes({ title, changes }: { title: string; changes: readonly ValueChange[] }) {
  if (changes.length === 0) return null;
  const isText = (value: unknown) => typeof value === "string" && value.includes("\n");
  return (
    <section class="changes" aria-label={title} tabIndex={0}>
      <h3>{title}</h3>
      <dl>
        {changes.map((change) => (
          <div key={change.label}>
            <dt>{change.label}</dt>
            <dd class={isText(change.before) || isText(change.after) ? "lines" : ""}>
              <Difference {...change} />
            </dd>
          </div>
        ))}
      </dl>
    </section>
  );
}
