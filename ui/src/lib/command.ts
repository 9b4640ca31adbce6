// Builds `tenure` command lines for a POSIX shell. Never pass a secret value or a token.
import { namespaceArgument, pageNamespace } from "./namespace";

/** Quotes one shell word. Control characters are escaped, so that pasting cannot act on them. */
export function quote(word: string): string {
  if (/^[\w@%+:,./-][\w@%+=:,./-]*$/.test(word)) return word;
  if (!/\p{Cc}/u.test(word)) return `'${word.replaceAll("'", "'\\''")}'`;
  const escape = (text: string) =>
    Array.from(new TextEncoder().encode(text), (byte) => `\\${byte.toString(8).padStart(3, "0")}`).join("");
  return `$'${word.replace(/[\p{Cc}'\\!]/gu, escape)}'`;
}

export type Flags = Record<string, string | number | bigint | boolean | undefined | string[]>;

/**
 * Returns a command line, as in `cli("kv get", { version: 2 }, path)`. `subcommand` must be a
 * constant. Flags that are undefined, false or empty are left out, and a list repeats its flag. The flag
 * `namespace` defaults to the page's.
 */
export function cli(subcommand: string, flags: Flags = {}, ...operands: string[]): string {
  const words = Object.entries<Flags[string]>({ namespace: namespaceArgument(pageNamespace), ...flags })
    .flatMap(([name, value]) => [value].flat().map((each) => [name, each] as const))
    .filter(([, value]) => value !== undefined && value !== false && value !== "")
    .map(([name, value]) => (value === true ? `-${name}` : `-${name}=${quote(String(value))}`));
  if (operands.some((operand) => /^-./s.test(operand))) words.push("--");
  return ["tenure", subcommand, ...words, ...operands.map(quote)].join(" ");
}
