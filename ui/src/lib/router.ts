// Maps URLs under /ui/ to views. A URL may contain names, but never a token or a secret value.
import { clearReports } from "../api/reports";
import { mayLeave, releaseGuard } from "./guard";
import { namespaceArgument, namespaceOfUrl, pageNamespace } from "./namespace";
import { Store, useStore } from "./store";

const BASE = "/ui/";

export interface Route {
  /** The first segment, which selects the screen. */
  section: string;
  /** The decoded rest of the path, with its trailing slash if it has one. */
  path: string;
  query: URLSearchParams;
}

export type Query = Record<string, string | number | undefined>;

function decode(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

export function currentRoute(): Route {
  const [section = "", ...rest] = location.pathname.slice(BASE.length).split("/").map(decode);
  return { section, path: rest.join("/"), query: new URLSearchParams(location.search) };
}

const route = new Store(currentRoute());
let routeUrl = location.href;

/** The URL in another namespace that the browser is loading. This page shows nothing meanwhile. */
export const switchingTo = new Store<string | undefined>(undefined);

export function useRoute(): Route {
  return useStore(route);
}

/** Percent-encodes each segment of a path. */
export function encodePath(path: string): string {
  return path.split("/").map(encodeURIComponent).join("/");
}

/** Returns a query string with its "?", without the empty parameters. */
export function encodeQuery(query: Query): string {
  const pairs = Object.entries(query).filter(([, value]) => value !== undefined && value !== "");
  const text = new URLSearchParams(pairs.map(([name, value]) => [name, String(value)])).toString();
  return text && `?${text}`;
}

/** Returns the URL of a view, as in `href("secrets", "secret/app", { tab: "history" })`. */
export function href(section: string, path = "", query: Query = {}): string {
  return hrefIn(pageNamespace, section, path, query);
}

/** Returns the URL of a view in any namespace. */
export function hrefIn(namespace: string, section: string, path = "", query: Query = {}): string {
  const parameters = encodeQuery({ ...query, namespace: namespaceArgument(namespace) });

  return BASE + section + (path && `/${encodePath(path)}`) + parameters;
}

function publish(): void {
  routeUrl = location.href;
  route.set(currentRoute());
}

function loadPage(url: string, replace = false): void {
  releaseGuard();
  switchingTo.set(url);

  if (replace) location.replace(url);
  else location.assign(url);
}

/** Opens a view without asking. A view in another namespace gets a new page. */
export function navigate(url: string, options: { replace?: boolean } = {}): void {
  if (namespaceOfUrl(url) !== pageNamespace) return loadPage(url, options.replace);
  // An action that finishes during a switch must not cancel it.
  if (switchingTo.value) return;

  if (options.replace) history.replaceState(null, "", url);
  else history.pushState(null, "", url);
  publish();
}

/** Changes parameters of the current view without adding a history entry. */
export function setQuery(changes: Query): void {
  navigate(location.pathname + encodeQuery({ ...Object.fromEntries(route.value.query), ...changes }), {
    replace: true,
  });
}

/** Opens a view, unless the user prefers to keep unsaved input. */
export function follow(url: string): void {
  if (!mayLeave()) return;

  clearReports();
  navigate(url);
}

addEventListener("popstate", () => {
  if (switchingTo.value || namespaceOfUrl(location.href) !== pageNamespace) return location.reload();
  if (!mayLeave()) return history.pushState(null, "", routeUrl);

  clearReports();
  publish();
});

// Plain <a href> elements navigate without a page load.
addEventListener("click", (event) => {
  const link = event.target instanceof Element ? event.target.closest("a") : null;
  const modified = event.button !== 0 || event.metaKey || event.ctrlKey || event.shiftKey || event.altKey;
  if (!link || modified || event.defaultPrevented || link.target || link.download) return;
  if (link.origin !== location.origin || !link.pathname.startsWith(BASE)) return;
  event.preventDefault();
  if (link.href !== location.href) follow(link.href);
});
