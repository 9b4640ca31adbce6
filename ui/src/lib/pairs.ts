import { ApiError } from "../api/errors";

/** A row of a form's map. */
export type Pair = readonly [key: string, value: string];

/** Returns the map of the rows that are not blank. Throws if a key is empty or repeated. `name` is the field's label. */
export function fromPairs(name: string, pairs: readonly Pair[]): Record<string, string> {
  const filled = pairs.filter(([key, value]) => key !== "" || value !== "");
  if (filled.some(([key]) => key === "")) throw new ApiError("invalid", `${name} has a value without a key.`);
  const repeated = filled.find(([key], index) => filled.findIndex(([other]) => other === key) !== index);
  if (repeated) throw new ApiError("invalid", `${name} has the key "${repeated[0]}" twice.`);
  return Object.fromEntries(filled);
}
