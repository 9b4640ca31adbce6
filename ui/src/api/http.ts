// The HTTP API client. Paths are given unencoded and without "/v1/".
import { backoffMilliseconds, randomId, sleep } from "../lib/async";
import { isObject, parseJson, stringifyJson } from "../lib/json";
import { NAMESPACE_HEADER, pageNamespace, ROOT } from "../lib/namespace";
import { encodePath, encodeQuery, type Query } from "../lib/router";
import {
  ApiError,
  type ErrorKind,
  MAYBE_APPLIED,
  networkError,
  noteNamespaceFailure,
  orElse,
  toApiError,
} from "./errors";
import { checkToken } from "./grpc";
import { requireNamespaceSupport } from "./namespace-support";
import { report, reportWarnings } from "./reports";
import { session, tokenRejected } from "./session";

/** How long a request is retried, which covers an election. */
const RETRY_MILLISECONDS = 15_000;

/** These run in the token's namespace. They are sent without one, so that they work even if the page's is deleted. */
export const isOwnTokenPath = (path: string): boolean => /^auth\/token\/(lookup|renew|revoke)-self$/.test(path);

export type Method = "GET" | "POST" | "PATCH" | "DELETE";

export interface Options {
  query?: Query;
  /** A value to encode, or a string of JSON to send as it is. */
  body?: unknown;
  headers?: Record<string, string>;
  signal?: AbortSignal;
  /** Replaces the session's token. An empty string sends none. */
  token?: string;
  /** Replaces the page's namespace. */
  namespace?: string;
  /** Whether repeating the request is harmless. By default, only a GET is. */
  idempotent?: boolean;
  /** Sends a request ID, which makes retries safe. Paths under sys/ and auth/ accept none. */
  deduplicate?: boolean;
  /** Returns a 404 response instead of failing. */
  allowNotFound?: boolean;
  /** Leaves the warnings of a write to the caller. */
  quiet?: boolean;
}

/** The envelope of most responses. */
export interface Envelope<T = Record<string, unknown>> {
  data: T;
  auth?: ({ client_token: string } & Record<string, unknown>) | null;
  wrap_info?: Record<string, unknown> | null;
  warnings?: string[] | null;
  lease_id?: string;
  lease_duration?: number;
}

async function responseError(response: Response, token: string | undefined): Promise<ApiError> {
  const body: unknown = await response.json().catch(() => undefined);
  const errors = isObject(body) && Array.isArray(body.errors) ? body.errors.map(String) : [];
  // Vault's format for several errors is "2 errors occurred:\n\t* one\n\t* two".
  const message = errors
    .join("\n")
    .replace(/^\d+ errors? occurred:\s*/, "")
    .replace(/^\s*\* /gm, "")
    .trim();
  const { status } = response;
  let kind: ErrorKind = "invalid";
  if (status === 403) kind = token && (await checkToken(token)) === "invalid" ? "unauthenticated" : "denied";
  else if (status === 404) kind = "not-found";
  else if ([429, 502, 503, 504].includes(status)) kind = "unavailable";
  return new ApiError(
    kind,
    message || (status === 404 ? "Nothing exists at this path." : `The server responded with status ${status}.`),
    "",
    status >= 500,
  );
}

function withOutcome(error: ApiError, maybeApplied: boolean): ApiError {
  return maybeApplied ? new ApiError(error.kind, `${error.message}\n${MAYBE_APPLIED}`) : error;
}

async function reportResponse(response: Response): Promise<void> {
  const body: unknown = await response
    .clone()
    .json()
    .catch(() => undefined);
  const header = response.headers.get("X-Tenure-Warning");

  // A body repeats the warnings of the header.
  if (body === undefined && header) report([header]);
  else reportWarnings(body);
}

/** Sends a request, retries it while that is safe, and returns a successful response. */
export async function send(method: Method, path: string, options: Options = {}): Promise<Response> {
  // The browser would resolve these segments, and so address another path than the one displayed.
  if (/(^|\/)\.\.?(\/|$)/.test(path)) throw new ApiError("invalid", 'A path cannot contain "." or ".." as a segment.');
  const token = options.token ?? session.value?.token;
  const namespace = options.namespace ?? (isOwnTokenPath(path) ? ROOT : pageNamespace);
  const signal = AbortSignal.any([options.signal, session.value?.signal].filter((each) => each !== undefined));
  const headers = new Headers({ "X-Vault-Request": "true", ...options.headers });
  if (token) headers.set("X-Vault-Token", token);
  if (namespace !== ROOT) headers.set(NAMESPACE_HEADER, namespace);
  if (options.deduplicate) headers.set("X-Tenure-Request-Id", randomId());
  const body =
    options.body === undefined || typeof options.body === "string" ? options.body : stringifyJson(options.body);
  if (body !== undefined)
    headers.set("Content-Type", method === "PATCH" ? "application/merge-patch+json" : "application/json");
  const url = `/v1/${encodePath(path)}${encodeQuery(options.query ?? {})}`;
  const deadline = Date.now() + RETRY_MILLISECONDS;
  const harmless = options.idempotent ?? method === "GET";
  let maybeApplied = false;
  for (let attempt = 0; ; attempt += 1) {
    const unsupported = await requireNamespaceSupport(namespace).catch(toApiError);
    if (unsupported) throw withOutcome(unsupported, maybeApplied);

    const response = await fetch(url, { method, headers, body, signal, cache: "no-store", redirect: "error" }).catch(
      () => undefined,
    );
    if (response?.ok && method !== "GET" && !options.quiet) await reportResponse(response);
    if (response?.ok || (response?.status === 404 && options.allowNotFound)) return response;
    const error = response ? await responseError(response, token) : networkError();
    if (error.kind === "unauthenticated") tokenRejected(token);
    noteNamespaceFailure(error);

    const applied = response?.headers.get("X-Tenure-Applied") ?? (response && response.status < 500 ? "no" : "maybe");
    maybeApplied ||= applied === "maybe" && !harmless;
    const retry = error.transient && response?.status !== 429 && (!maybeApplied || options.deduplicate);
    if (!retry || signal.aborted || Date.now() > deadline) throw withOutcome(error, maybeApplied);
    await sleep(backoffMilliseconds(attempt), signal);
  }
}

/** Returns the parsed body of a response. An empty body becomes `{ data: {} }`. */
export async function request<T = Envelope>(method: Method, path: string, options?: Options): Promise<T> {
  const text = await (await send(method, path, options)).text();
  return (text === "" ? { data: {} } : parseJson(text)) as T;
}

/** Returns the `data` of a GET. */
export async function read<T = Record<string, unknown>>(path: string, options?: Options): Promise<T> {
  return (await request<Envelope<T>>("GET", path, options)).data;
}

export function write<T = Record<string, unknown>>(
  path: string,
  body: unknown = {},
  options?: Options,
): Promise<Envelope<T>> {
  return request("POST", path, { ...options, body });
}

export function remove(path: string, options?: Options): Promise<Envelope> {
  return request("DELETE", path, options);
}

export interface Listing<Info = Record<string, unknown>> {
  keys: string[];
  key_info?: Record<string, Info>;
}

/** Lists a path. An empty directory, which the API reports as 404, has no keys. */
export async function list<Info = Record<string, unknown>>(path: string, options?: Options): Promise<Listing<Info>> {
  const query = options?.query?.scan ? options.query : { ...options?.query, list: "true" };
  const listing = await orElse(read<Partial<Listing<Info>>>(path, { ...options, query }), undefined, "not-found");
  return { ...listing, keys: listing?.keys ?? [] };
}
