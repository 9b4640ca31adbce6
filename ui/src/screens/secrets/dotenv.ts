// Reads and writes .env files. Variables are never expanded, and an error never quotes the text.
import { displayText, type Fields } from "./fields";

const NAME = /^[A-Za-z_][\w.-]*$/;
const ASSIGNMENT = /(?:export[ \t]+)?([A-Za-z_][\w.-]*)[ \t]*=/y;
const BLANK = /[ \t]*(?:#.*)?(?:\n|$)/y;
const QUOTED = /[ \t]*(?:'([^']*)'|"((?:[^"\\]|\\[^])*)")/y;
const ESCAPES: Record<string, string> = { n: "\n", r: "\r", t: "\t", "\\": "\\", '"': '"', $: "$", "`": "`" };

/** Returns the assignments in order. Throws at the first line that is not one. */
export function parseDotenv(file: string): [key: string, value: string][] {
  const text = file.replaceAll("\r\n", "\n");
  let position = 0;
  const take = (pattern: RegExp) => {
    pattern.lastIndex = position;
    const match = pattern.exec(text);
    if (match) position = pattern.lastIndex;
    return match;
  };
  const problem = (reason: string) => new Error(`Line ${text.slice(0, position).split("\n").length} ${reason}.`);
  const takeValue = () => {
    const quoted = take(QUOTED);
    if (quoted && !take(BLANK)) throw problem("has text after its closing quote");
    if (quoted)
      return quoted[1] ?? (quoted[2] ?? "").replace(/\\(.)/g, (all, character: string) => ESCAPES[character] ?? all);
    if (take(/[ \t]*['"]/y)) throw problem("has a quote that is not closed");
    return (take(/[^\n]*/y)?.[0] ?? "").replace(/[ \t]#.*/s, "").trim();
  };
  const assignments: [string, string][] = [];
  while (position < text.length) {
    take(/[ \t]*/y);
    if (take(BLANK)) continue;
    const key = take(ASSIGNMENT)?.[1];
    if (key === undefined) throw problem("is not of the form KEY=value");
    assignments.push([key, takeValue()]);
  }
  return assignments;
}

function quoteValue(value: string): string {
  if (/^[\w@%+=:,./-]*$/.test(value)) return value;
  if (!/['\r]/.test(value)) return `'${value}'`;
  return `"${value.replace(/[\\"$`]/g, "\\$&").replaceAll("\r", "\\r")}"`;
}

/** Returns the file, and the keys that it lacks because they are not valid names. Other values than strings become JSON. */
export function formatDotenv(fields: Fields): { text: string; skipped: string[] } {
  const lines = [...fields]
    .filter(([key]) => NAME.test(key))
    .map(([key, source]) => `${key}=${quoteValue(source.startsWith('"') ? displayText(source) : source)}\n`);
  return { text: lines.join(""), skipped: [...fields.keys()].filter((key) => !NAME.test(key)) };
}

/** Returns the exported keys that a shell would misread: by their `names`, or by a carriage return in their `values`. */
export function shellProblems(fields: Fields): { names: string[]; values: string[] } {
  const exported = [...fields].filter(([key]) => NAME.test(key));
  return {
    names: exported.filter(([key]) => /[.-]/.test(key)).map(([key]) => key),
    values: exported.filter(([, source]) => displayText(source).includes("\r")).map(([key]) => key),
  };
}
