// Reads and writes .env files. Variables are never expanded, and an error never quotes the text.
// The CLI follows the same rules. Both are tested with tests/vectors/dotenv.json.
import { displayText, type Fields, isString } from "./fields";

const SHELL_NAME = /^[A-Za-z_]\w*$/;
const ASSIGNMENT = /(?:export[ \t]+)?([A-Za-z_][\w.-]*)[ \t]*=/y;
const BLANK = /[ \t]*(?:#[^\n\r]*\r*)?(?:\n|$)/y;
const QUOTED = /[ \t]*(?:'([^']*)'|"((?:[^"\\]|\\[^])*)")/y;
const ESCAPE = /\\([^])/g;
const ESCAPES: Record<string, string> = { n: "\n", r: "\r", t: "\t", "\\": "\\", '"': '"', $: "$", "`": "`" };

/** The start of a variable or a command that a shell would substitute. */
const REFERENCE = /\$[\w{($]|`/;

/** Variables that Bash computes, evaluates as arithmetic, or does not let a script assign. */
const BASH_VARIABLE =
  /^(_|BASH(OPTS|PID)|EPOCH(REALTIME|SECONDS)|E?UID|GROUPS|HISTCMD|LINENO|OPTIND|PPID|S?RANDOM|SECONDS|SHELLOPTS)$/;

/** Common variables that only zsh reserves. */
const ZSH_VARIABLE = /^(E?GID|USERNAME|path|status|options|commands|history)$/;

/** Decodes UTF-16 with a byte order mark, which PowerShell writes, or else UTF-8. Throws on invalid bytes. */
export function decodeFile(bytes: Uint8Array): string {
  const littleEndian = bytes[0] === 0xff && bytes[1] === 0xfe;
  const bigEndian = bytes[0] === 0xfe && bytes[1] === 0xff;
  const encoding = littleEndian ? "utf-16le" : bigEndian ? "utf-16be" : "utf-8";

  return new TextDecoder(encoding, { fatal: true }).decode(bytes);
}

interface ParsedValue {
  value: string;
  hasReference: boolean;
}

/** The shortest line length at which common tools wrap base64. */
const BASE64_LINE_MIN = 60;
const BASE64_LINES = /[ \t]*([A-Za-z0-9+/]+)[ \t]*\n[ \t]*([A-Za-z0-9+/]+==?)[ \t]*(?:\n|$)/y;

/** Returns whether the line after the value at `position` is its padded end, rather than an assignment. */
function isWrappedBase64(text: string, position: number): boolean {
  BASE64_LINES.lastIndex = position;
  const [, value, nextLine] = BASE64_LINES.exec(text) ?? [];
  if (!value || !nextLine || (value.length + nextLine.length) % 4 !== 0) return false;

  // `NAME=` is an ordinary empty variable.
  return nextLine.endsWith("==") || (value.length >= BASE64_LINE_MIN && /[a-z]/.test(nextLine));
}

/** Returns the assignments in order. Throws at the first line that is not one. */
function readAssignments(text: string): [key: string, ParsedValue][] {
  let position = 0;

  const take = (pattern: RegExp) => {
    pattern.lastIndex = position;
    const match = pattern.exec(text);
    if (match) position = pattern.lastIndex;
    return match;
  };

  const problem = (reason: string) => new Error(`Line ${text.slice(0, position).split("\n").length} ${reason}.`);

  const takeValue = (): ParsedValue => {
    const quoted = take(QUOTED);
    if (!quoted) {
      if (take(/[ \t]*['"]/y)) throw problem("has a quote that is not closed");
      if (take(/[^\n\r]*\r+[^\n\r]/y)) throw problem("has a carriage return outside quotes");

      const value = (take(/[^\n]*/y)?.[0] ?? "").replace(/[ \t]#.*/s, "").trim();
      return { value, hasReference: REFERENCE.test(value) };
    }

    if (!take(BLANK)) throw problem("has text after its closing quote");
    if (quoted[1] !== undefined) return { value: quoted[1], hasReference: false };

    const escaped = quoted[2] ?? "";
    return {
      value: escaped.replace(ESCAPE, (all, character: string) => ESCAPES[character] ?? all),
      hasReference: REFERENCE.test(escaped.replace(ESCAPE, " ")),
    };
  };

  const assignments: [string, ParsedValue][] = [];
  while (position < text.length) {
    take(/[ \t]*/y);
    if (take(BLANK)) continue;

    const key = take(ASSIGNMENT)?.[1];
    if (key === undefined) throw problem("is not of the form KEY=value");

    if (isWrappedBase64(text, position)) {
      take(/.*\n/y);
      throw problem("seems to continue a base64 value; put the whole value in quotes");
    }

    assignments.push([key, takeValue()]);
  }

  return assignments;
}

/** Returns each key that occurs more than once, in the order of the second occurrences. */
export function duplicateKeys(entries: readonly (readonly [string, unknown])[]): string[] {
  const seen = new Set<string>();
  const duplicates = new Set<string>();
  for (const [key] of entries) (seen.has(key) ? duplicates : seen).add(key);

  return [...duplicates];
}

export interface DotenvImport {
  /** Each key at its first position, with its last value. */
  values: [key: string, value: string][];
  duplicates: string[];
  /** The keys whose values have a reference that other readers expand. */
  references: string[];
}

/** Parses a file. Throws an error that names the first invalid line. */
export function parseDotenv(file: string): DotenvImport {
  const lineEnd = file.includes("\n") ? "\r\n" : "\r";
  const assignments = readAssignments(file.replace(/^\uFEFF/, "").replaceAll(lineEnd, "\n"));
  const effective = [...new Map(assignments)];

  return {
    values: effective.map(([key, { value }]) => [key, value]),
    duplicates: duplicateKeys(assignments),
    references: effective.filter(([, { hasReference }]) => hasReference).map(([key]) => key),
  };
}

const needsDoubleQuotes = (value: string): boolean => /['\r]/.test(value);

/** Quotes a value so that a shell expands nothing in it. */
function quoteValue(key: string, value: string): string {
  // An import could take `name=` for the end of a base64 value.
  if (value === "" && /[a-z]/.test(key)) return "''";

  // In zsh, "=" starts a command lookup at the beginning of a value and after a colon.
  if (/^[\w@%+=:,./-]*$/.test(value) && !/(^|:)=/.test(value)) return value;
  if (!needsDoubleQuotes(value)) return `'${value}'`;

  return `"${value.replace(/[\\"$`]/g, "\\$&").replaceAll("\r", "\\r")}"`;
}

interface Rule {
  kind: string;
  /** Followed by a colon and the affected keys. */
  message: string;
  applies: (field: { key: string; value: string }) => boolean;
}

/** The keys that make an export fail: a shell would lose their values, or print them in an error. */
const ERROR_RULES: readonly Rule[] = [
  { kind: "name", message: "These keys are not valid variable names", applies: ({ key }) => !SHELL_NAME.test(key) },
  { kind: "bash_variable", message: "Bash reserves these names", applies: ({ key }) => BASH_VARIABLE.test(key) },
  {
    kind: "nul",
    message: "An environment variable cannot hold the NUL character in these values",
    applies: ({ value }) => value.includes("\0"),
  },
];

/** No quoting suits every reader, so an export names the keys that some readers get wrong. */
const WARNING_RULES: readonly Rule[] = [
  {
    kind: "zsh_variable",
    message: "zsh reserves these names, and may ignore their values or stop reading the file",
    applies: ({ key }) => ZSH_VARIABLE.test(key),
  },
  {
    kind: "carriage_return",
    message: "Shells and node --env-file read each carriage return in these values as the two characters \\r",
    applies: ({ value }) => value.includes("\r"),
  },
  {
    kind: "escape",
    message:
      "These values are escaped for a shell. Node, python-dotenv or Compose may keep the backslashes or truncate the value",
    applies: ({ value }) => needsDoubleQuotes(value) && /[\\"$`]/.test(value),
  },
  {
    kind: "double_backslash",
    message: "python-dotenv reads two consecutive backslashes in these values as one",
    applies: ({ value }) => !needsDoubleQuotes(value) && value.includes("\\\\"),
  },
  {
    kind: "trailing_backslash",
    message:
      "These values end with a backslash. Readers other than shells may lose them and the following keys, or reject the file",
    applies: ({ value }) => value.endsWith("\\"),
  },
  {
    kind: "interpolation",
    message: "python-dotenv expands ${NAME} in these values, even inside quotes",
    applies: ({ value }) => value.includes("${"),
  },
];

interface Finding {
  kind: string;
  message: string;
  keys: string[];
}

export interface DotenvExport {
  /** Empty if there are errors. */
  text: string;
  /** The keys whose values are not strings, and are written as JSON. */
  converted: string[];
  errors: Finding[];
  warnings: Finding[];
}

/** Returns the file and the keys that a reader may not receive as they are stored, or only errors. */
export function formatDotenv(fields: Fields): DotenvExport {
  const exported = [...fields].map(([key, source]) => ({
    key,
    source,
    value: isString(source) ? displayText(source) : source,
  }));
  const find = (rules: readonly Rule[]): Finding[] =>
    rules
      .map(({ kind, message, applies }) => ({ kind, message, keys: exported.filter(applies).map(({ key }) => key) }))
      .filter(({ keys }) => keys.length > 0);

  const errors = find(ERROR_RULES);
  if (errors.length > 0) return { text: "", converted: [], errors, warnings: [] };

  return {
    text: exported.map(({ key, value }) => `${key}=${quoteValue(key, value)}\n`).join(""),
    converted: exported.filter(({ source }) => !isString(source)).map(({ key }) => key),
    errors,
    warnings: find(WARNING_RULES),
  };
}
