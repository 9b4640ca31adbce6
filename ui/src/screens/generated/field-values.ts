// Converts between a form's controls, the values of the API and a CLI command.
import { ApiError } from "../../api/errors";
import { cli, type Flags, quote } from "../../lib/command";
import { isObject, jsonProblem, parseJson, stringifyJson } from "../../lib/json";
import { fromPairs, type Pair } from "../../lib/pairs";
import type { FieldSpec, Operation } from "./openapi";

interface ListControl {
  kind: "list";
  value: string[];
  /** The entries that are never split at commas: the stored ones, and those that the user has confirmed. */
  whole: string[];
}

export type Control =
  | { kind: "text" | "json"; value: string }
  /** Text that is encoded before it is sent, unless it is `encoded` already. */
  | { kind: "base64"; value: string; encoded: boolean }
  | { kind: "boolean"; value: boolean }
  | ListControl
  | { kind: "pairs"; value: Pair[] };

const ACRONYMS =
  /\b(arn|aws|ca|cidr|cn|crl|csr|db|dns|hmac|iam|id|ip|jti|jwks|jwt|mfa|ocsp|oidc|ou|pem|qr|san|spiffe|sts|tls|ttl|uri|url)(s?)\b/g;

/** Turns a field's name into a label, such as "Token max TTL". */
export function label(name: string): string {
  const words = name
    .replace(/^.*\./, "")
    .replaceAll("_", " ")
    .replace(/^cas\b/, "check-and-set")
    .replace("kubernetes", "Kubernetes")
    .replace(ACRONYMS, (_, acronym: string, ending: string) => acronym.toUpperCase() + ending);
  return words.charAt(0).toUpperCase() + words.slice(1);
}

export const isSensitive = (field: FieldSpec) => field["x-tenure-sensitive"] === true;

export const isMasked = (field: FieldSpec) => isSensitive(field) && !field["x-tenure-unmasked"];

const takesBase64 = (field: FieldSpec) => field["x-tenure-base64"] === true;

export function isEmpty(value: unknown): boolean {
  return (
    value === null ||
    value === undefined ||
    value === "" ||
    (Array.isArray(value) ? value.length === 0 : isObject(value) && Object.keys(value).length === 0)
  );
}

const UNIT_SECONDS: Record<string, number> = { "": 1, ms: 0.001, s: 1, m: 60, h: 3600, d: 86400 };

/** Parses a duration such as "90" or "1h30m". */
export function toSeconds(text: string): number | undefined {
  if (!/^(\d+(\.\d+)?(ms|[smhd]))*\d*$/.test(text)) return undefined;
  return [...text.matchAll(/([\d.]+)(ms|[smhd]?)/g)].reduce(
    (sum, [, count, unit = ""]) => sum + Number(count) * (UNIT_SECONDS[unit] ?? 1),
    0,
  );
}

export const splitAtCommas = (text: string) =>
  text
    .split(",")
    .map((part) => part.trim())
    .filter(Boolean);

/** Returns the entries of a list as they are sent. */
export function listEntries(field: FieldSpec, { value, whole }: ListControl): string[] {
  const splits = (entry: string) => field["x-tenure-commas"] === "separate" && !whole.includes(entry);
  return value.flatMap((entry) => (splits(entry) ? splitAtCommas(entry) : entry.trim() === "" ? [] : entry));
}

/** Returns a new entry that could be one value, such as "Example, Inc.", or several. */
export function ambiguousEntry(field: FieldSpec, { value, whole }: ListControl): string | undefined {
  return field["x-tenure-commas"] === "ambiguous"
    ? value.find((entry) => entry.includes(",") && !whole.includes(entry))
    : undefined;
}

/** Formats seconds exactly, such as "1h30m". */
export function durationText(seconds: number): string {
  const parts = [
    [Math.floor(seconds / 3600), "h"],
    [Math.floor(seconds / 60) % 60, "m"],
    [seconds % 60, "s"],
  ] as const;
  return seconds > 0 ? parts.map(([count, unit]) => (count > 0 ? `${count}${unit}` : "")).join("") : String(seconds);
}

export function plainText(value: unknown): string {
  return value === undefined || value === null ? "" : typeof value === "string" ? value : stringifyJson(value);
}

/** Returns the control for a field that currently has `value`. */
export function toControl(field: FieldSpec, value: unknown): Control {
  if (field.type === "boolean") return { kind: "boolean", value: (value ?? field.default) === true };
  if (field.type === "array" && field.items?.type !== "object") {
    // Some reads return a list as one string.
    const entries =
      typeof value === "string" && field["x-tenure-commas"]
        ? splitAtCommas(value)
        : [value ?? []].flat().map(plainText);
    return { kind: "list", value: entries, whole: entries };
  }
  if (field.type === "object" && isObject(field.additionalProperties)) {
    return {
      kind: "pairs",
      value: Object.entries(isObject(value) ? value : {}).map(([key, each]) => [key, plainText(each)]),
    };
  }
  if (field.type === "object" || field.type === "array")
    return { kind: "json", value: value === undefined || value === null ? "" : stringifyJson(value, 2) };
  if (takesBase64(field)) return { kind: "base64", value: "", encoded: false };
  return {
    kind: "text",
    value: field.format === "duration" && typeof value === "number" ? durationText(value) : plainText(value),
  };
}

const toBase64 = (text: string) =>
  btoa(Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join(""));

/** Returns the API value of a control. Throws if it is invalid or ambiguous. */
export function fromControl(field: FieldSpec, control: Control): unknown {
  switch (control.kind) {
    case "boolean":
      return control.value;
    case "list":
      if (ambiguousEntry(field, control))
        throw new ApiError(
          "invalid",
          `${label(field.name)} has an entry with a comma. Split it, or keep it as one entry.`,
        );
      return listEntries(field, control);
    case "pairs":
      return fromPairs(label(field.name), control.value);
    case "base64":
      return control.encoded ? control.value.trim() : toBase64(control.value);
    case "json": {
      const text = control.value.trim() || (field.type === "array" ? "[]" : "{}");
      const problem = jsonProblem(text);
      if (problem) throw new ApiError("invalid", `${label(field.name)}: ${problem}`);
      return parseJson(text);
    }
    case "text":
      return (field.type === "integer" || field.type === "number") && /^-?(0|[1-9]\d*)(\.\d+)?$/.test(control.value)
        ? parseJson(control.value)
        : control.value;
  }
}

export type Entry = readonly [field: FieldSpec, value: unknown];

export function valueAt(data: unknown, name: string): unknown {
  return name.split(".").reduce((value, key) => (isObject(value) ? value[key] : undefined), data);
}

export function toBody(entries: readonly Entry[]): Record<string, unknown> {
  const body: Record<string, unknown> = {};
  for (const [{ name }, value] of entries) {
    const [outer = "", inner] = name.split(".");
    body[outer] = inner === undefined ? value : { ...(body[outer] as object | undefined), [inner]: value };
  }
  return body;
}

const SUBCOMMANDS = { GET: "read", LIST: "list", POST: "write", PATCH: "patch", DELETE: "delete" };

/** Returns the CLI command of a request. It takes each secret from a file. */
export function commandFor(
  { method, freeform }: Operation,
  path: string,
  entries: readonly Entry[] = [],
  flags: Flags = {},
): string {
  const subcommand = SUBCOMMANDS[method];
  if (method === "LIST" || method === "DELETE") return cli(subcommand, flags, path);
  const secrets = entries.filter(([field]) => isSensitive(field));
  if (freeform || secrets.some(([, value]) => typeof value !== "string"))
    return cli(subcommand, flags, path, "@request.json");
  const open = entries.filter(([field]) => !isSensitive(field));
  // The CLI would read a value that starts with "@" from a file, and "-" from standard input.
  const fitsArgument = ([{ name }, value]: Entry) =>
    !name.includes(".") && typeof value !== "object" && !/^(\\?@|-$)/.test(plainText(value));
  const piped = open.filter((entry) => !fitsArgument(entry));
  const operands = [
    ...(piped.length > 0 ? ["-"] : []),
    ...open.filter(fitsArgument).map(([{ name }, value]) => `${name}=${plainText(value)}`),
    ...secrets.map(([field]) => `${field.name}=@${field.name}.${takesBase64(field) ? "base64" : "txt"}`),
  ];
  const command = cli(subcommand, { ...flags, force: method !== "GET" && operands.length === 0 }, path, ...operands);
  return piped.length > 0 ? `printf %s ${quote(stringifyJson(toBody(piped)))} | ${command}` : command;
}
