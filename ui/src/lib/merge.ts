// Merges a user's change to a value with another person's.
import { isObject, stringifyJson } from "./json";

/** Returns whether two JSON values are equal, in any order of their keys. */
export function sameJson(one: unknown, other: unknown): boolean {
  if (!isObject(one) || !isObject(other)) return stringifyJson(one) === stringifyJson(other);
  return Object.keys({ ...one, ...other }).every((key) => sameJson(one[key], other[key]));
}

export interface Merged {
  /** After a conflict, this has the user's version. */
  value: unknown;
  conflict: boolean;
}

function mergeSets(base: unknown[], mine: unknown[], theirs: unknown[]): Merged {
  const kept = theirs.filter((entry) => mine.includes(entry) || !base.includes(entry));
  const value = [...kept, ...mine.filter((entry) => !base.includes(entry) && !kept.includes(entry))];
  // An empty list often lifts a restriction, which neither side asked for.
  return value.length === 0 && mine.length > 0 ? { value: mine, conflict: true } : { value, conflict: false };
}

/** Applies the change from `base` to `mine` to `theirs`. An `ordered` list is not merged by entry. */
export function merge(base: unknown, mine: unknown, theirs: unknown, ordered = false): Merged {
  if (sameJson(base, mine)) return { value: theirs, conflict: false };
  if (sameJson(base, theirs) || sameJson(mine, theirs)) return { value: mine, conflict: false };
  if (!ordered && Array.isArray(base) && Array.isArray(mine) && Array.isArray(theirs))
    return mergeSets(base, mine, theirs);
  if (!isObject(base) || !isObject(mine) || !isObject(theirs)) return { value: mine, conflict: true };
  const members = Object.keys({ ...theirs, ...mine }).map(
    (key) => [key, merge(base[key], mine[key], theirs[key], true)] as const,
  );
  return {
    value: Object.fromEntries(members.flatMap(([key, { value }]) => (value === undefined ? [] : [[key, value]]))),
    conflict: members.some(([, { conflict }]) => conflict),
  };
}
