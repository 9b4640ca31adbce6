// Namespace paths, such as "shop/eu/". A page never changes its namespace: a switch loads a new page, so
// no cache, response, stream or unfinished action can pass from one namespace to another.
import { returningLogin } from "./pending-login";

export const ROOT = "";
export const NAMESPACE_HEADER = "x-vault-namespace";
/** Stands for a malformed namespace in a URL, which must never select the root. */
export const MALFORMED = "?/";
export const NAMESPACE_SYNTAX =
  "A namespace is a path such as shop/eu, with up to 8 names of up to 64 letters, digits, hyphens, underscores and inner dots.";

const PATH = /^((?!\.)[\w.-]{0,63}[\w-]\/){1,8}$/;

/** Returns the path with a trailing slash, or undefined if it is malformed. The server rejects reserved names. */
export function parseNamespace(text: string): string | undefined {
  const path = `${text.trim().replace(/^\/|\/$/g, "")}/`;
  if (path === "/" || path === "root/") return ROOT;

  return PATH.test(path) ? path : undefined;
}

/** Returns the path as a URL or a flag has it, which is empty for the root. */
export const namespaceArgument = (namespace: string): string => namespace.slice(0, -1);

export const namespaceLabel = (namespace: string): string => namespaceArgument(namespace) || "root";

/** Returns whether `namespace` is `ancestor` or one of its descendants. */
export const isWithin = (namespace: string, ancestor: string): boolean => namespace.startsWith(ancestor);

/** Returns the namespaces from the root down to this one. */
export function lineage(namespace: string): string[] {
  return [ROOT, ...Array.from(namespace.matchAll(/\//g), ({ index }) => namespace.slice(0, index + 1))];
}

export function namespaceOfUrl(url: string): string {
  const [text = "", ...others] = new URL(url, location.origin).searchParams.getAll("namespace");

  return others.length > 0 ? MALFORMED : (parseNamespace(text) ?? MALFORMED);
}

/** The namespace of this page's views and requests. Unit tests have no page. */
export const pageNamespace: string =
  typeof location === "undefined" ? ROOT : namespaceOfUrl(returningLogin()?.returnTo ?? location.href);

/** Returns the value of `-namespace`. Outside the root it names the root too, to override the shell's variable. */
export function namespaceFlag(namespace: string): string {
  return pageNamespace === ROOT ? namespaceArgument(namespace) : namespaceLabel(namespace);
}
