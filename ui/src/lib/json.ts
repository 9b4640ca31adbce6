// JSON without loss. `JSON.parse` rounds long numbers, so response bodies never pass through it.
import { isSafeNumber, LosslessNumber, parse, stringify } from "lossless-json";

/** Parses JSON. A number that a double cannot hold becomes an object that prints its digits. */
export function parseJson(text: string): unknown {
  return parse(text, null, (digits) => (isSafeNumber(digits) ? Number(digits) : new LosslessNumber(digits)));
}

export function stringifyJson(value: unknown, indent?: number): string {
  return stringify(value, undefined, indent) ?? "null";
}

export function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value) && !(value instanceof LosslessNumber);
}

// The functions below work on JSON source text. They preserve what any object model would change:
// the spelling of numbers and escapes, the order of keys, and keys such as "__proto__".

function* tokens(text: string): Generator<string> {
  const start = /["{}[\]:,]|[^\s"{}[\]:,]+/g;
  for (let match; (match = start.exec(text));) {
    if (match[0] === '"') {
      let end = match.index + 1;
      while (end < text.length && text[end] !== '"') end += text[end] === "\\" ? 2 : 1;
      start.lastIndex = end + 1;
    }
    yield text.slice(match.index, start.lastIndex);
  }
}

const opens = (token: string) => token === "{" || token === "[";
const closes = (token: string) => token === "}" || token === "]";

/** Returns why `text` is not valid JSON, without quoting it, or undefined if it is valid. */
export function jsonProblem(text: string): string | undefined {
  try {
    JSON.parse(text);
    return undefined;
  } catch (error) {
    const position = /position (\d+)/.exec(String(error))?.[1];
    return `This is not valid JSON${position ? ` (line ${text.slice(0, Number(position)).split("\n").length})` : ""}.`;
  }
}

/** Splits a valid JSON object into its keys and the compact source text of each value. */
export function splitObject(text: string): [key: string, source: string][] {
  const members: [string, string][] = [];
  let depth = 0;
  let member: string[] = [];
  for (const token of tokens(text)) {
    if (closes(token)) depth -= 1;
    if (depth === 0 || (depth === 1 && token === ",")) {
      const [key, , ...value] = member;
      if (key !== undefined) members.push([JSON.parse(key) as string, value.join("")]);
      member = [];
    } else {
      member.push(token);
    }
    if (opens(token)) depth += 1;
  }
  return members;
}

/** Reverses `splitObject`. */
export function joinObject(members: Iterable<readonly [string, string]>): string {
  return `{${Array.from(members, ([key, source]) => `${JSON.stringify(key)}:${source}`).join(",")}}`;
}

/** Removes the whitespace between the tokens of valid JSON. */
export function compactJson(text: string): string {
  return [...tokens(text)].join("");
}

/** Indents valid JSON. */
export function indentJson(text: string): string {
  let output = "";
  let depth = 0;
  let previous = "";
  for (const token of tokens(text)) {
    if (closes(token)) depth -= 1;
    if (opens(previous) !== closes(token) || previous === ",") output += `\n${"  ".repeat(Math.max(0, depth))}`;
    output += token === ":" ? ": " : token;
    if (opens(token)) depth += 1;
    previous = token;
  }
  return output;
}
