// The gRPC-Web client, for the calls and streams that the HTTP API lacks.
import type { DescService } from "@bufbuild/protobuf";
import { MethodOptions_IdempotencyLevel } from "@bufbuild/protobuf/wkt";
import { type CallOptions, type Client, Code, ConnectError, createClient, type Interceptor } from "@connectrpc/connect";
import { createGrpcWebTransport } from "@connectrpc/connect-web";
import { useEffect, useRef, useState } from "preact/hooks";
import { TokenService } from "../gen/tenure/v1/token_pb";
import { backoffMilliseconds, sleep, visible } from "../lib/async";
import { isWithin, NAMESPACE_HEADER, pageNamespace, ROOT } from "../lib/namespace";
import { useStore } from "../lib/store";
import { type ApiError, errorInfo, MAYBE_APPLIED, noteNamespaceFailure, toApiError } from "./errors";
import { requireNamespaceSupport } from "./namespace-support";
import { reportWarnings } from "./reports";
import { homeNamespace, session, tokenRejected } from "./session";

const MAX_RETRIES = 6;
/** The server sends a message every five seconds, so a longer silence means a dead connection. */
const STREAM_SILENCE_MILLISECONDS = 20_000;
/** The calls that change something, although they are idempotent. */
const IDEMPOTENT_WRITE = /^(Renew|Revoke|Tidy)/;

/** Returns the options of a call in another namespace than the page's. */
export function inNamespace(namespace: string, signal?: AbortSignal): CallOptions {
  return { headers: { [NAMESPACE_HEADER]: namespace }, signal };
}

/** Handles a failed call or stream. `token` is set if it had the session's token. */
function noteFailure(error: ApiError, token: string | undefined): void {
  if (token) noteNamespaceFailure(error);

  // Outside its own subtree, a valid token gets the same error.
  if (error.kind === "unauthenticated" && isWithin(pageNamespace, homeNamespace())) tokenRejected(token);
}

/** Adds the token and the namespace, reports a write's warnings, and retries idempotent unary calls through a failover. */
const authenticate: Interceptor = (next) => async (call) => {
  const current = call.header.has("x-vault-token") ? undefined : session.value;
  if (current) call.header.set("x-vault-token", current.token);

  const namespace = call.header.get(NAMESPACE_HEADER) ?? pageNamespace;
  if (namespace === ROOT) call.header.delete(NAMESPACE_HEADER);
  else call.header.set(NAMESPACE_HEADER, namespace);

  const signal = current ? AbortSignal.any([call.signal, current.signal]) : call.signal;
  const repeatable = !call.stream && call.method.idempotency !== MethodOptions_IdempotencyLevel.IDEMPOTENCY_UNKNOWN;
  for (let attempt = 0; ; attempt += 1) {
    await requireNamespaceSupport(namespace);

    try {
      const response = await next({ ...call, signal });
      if (!response.stream && (!repeatable || IDEMPOTENT_WRITE.test(call.method.name)))
        reportWarnings(response.message);

      return response;
    } catch (cause) {
      const error = toApiError(cause);
      noteFailure(error, current?.token);
      const applied = errorInfo(cause).applied ?? (error.transient ? "maybe" : "no");
      if (!repeatable && !call.stream && applied === "maybe")
        throw new ConnectError(`${error.message}\n${MAYBE_APPLIED}`, Code.Unavailable);
      if (!repeatable || !error.transient || signal.aborted || attempt === MAX_RETRIES) throw cause;

      // A revocation that finds nothing then does not warn.
      if (applied === "maybe") call.header.set("x-tenure-retry", "true");
      await sleep(backoffMilliseconds(attempt), signal);
    }
  }
};

const transport = createGrpcWebTransport({ baseUrl: location.origin, interceptors: [authenticate] });

/** Returns a client, as in `client(KvService)`. Convert its errors with `toApiError`. */
export function client<Service extends DescService>(service: Service): Client<Service> {
  return createClient(service, transport);
}

type Validity = "valid" | "invalid" | ApiError;

let pendingCheck: { token: string; validity: Promise<Validity> } | undefined;

/** Returns whether a token is valid, or why that is unknown. HTTP reports an invalid token like any other denial. */
export function checkToken(token: string): Promise<Validity> {
  if (pendingCheck?.token === token) return pendingCheck.validity;
  const classify = (error: ApiError) =>
    error.kind === "unauthenticated" ? "invalid" : error.reason === "PERMISSION_DENIED" ? "valid" : error;
  const lookup = client(TokenService).lookupSelf({}, { headers: { "x-vault-token": token, [NAMESPACE_HEADER]: ROOT } });
  const validity = lookup.then(
    (): Validity => "valid",
    (cause) => classify(toApiError(cause)),
  );
  pendingCheck = { token, validity };
  return validity.finally(() => (pendingCheck = undefined));
}

export interface Watcher<Message> {
  /** Opens the stream. `startRevision` is set when it resumes. */
  open: (startRevision: bigint | undefined, signal: AbortSignal) => AsyncIterable<Message>;
  onMessage: (message: Message) => void;
  /** Called when a stream starts again without a position, so that changes may have been missed. */
  onReset?: () => void;
}

export interface WatchState {
  status: "connecting" | "live" | "reconnecting" | "paused" | "failed";
  error?: ApiError;
}

/**
 * Follows a stream of revisions until `inputs` change, and resumes it after a failure. The stream is
 * closed while the tab is hidden: over HTTP/1.1, all tabs share six connections.
 */
export function useWatch<Message extends { revision: bigint }>(
  watcher: Watcher<Message> | undefined,
  inputs: unknown[],
): WatchState {
  const [state, setState] = useState<WatchState>({ status: "connecting" });
  const latest = useRef(watcher);
  latest.current = watcher;
  const position = useRef({ opened: false, revision: 0n });
  const active = useStore(visible) && watcher !== undefined;
  useEffect(() => void (position.current = { opened: false, revision: 0n }), inputs);
  useEffect(() => {
    if (!active) return setState({ status: "paused" });
    const stop = new AbortController();
    const cursor = position.current;
    const token = session.value?.token;
    const follow = async (onLive: () => void) => {
      const silence = new AbortController();
      const arm = () => setTimeout(() => silence.abort(), STREAM_SILENCE_MILLISECONDS);
      let timer = arm();
      if (cursor.opened && cursor.revision === 0n) latest.current?.onReset?.();
      cursor.opened = true;
      try {
        const start = cursor.revision === 0n ? undefined : cursor.revision + 1n;
        for await (const message of latest.current?.open(start, AbortSignal.any([stop.signal, silence.signal])) ?? []) {
          if (stop.signal.aborted) return;
          clearTimeout(timer);
          timer = arm();
          if (message.revision > cursor.revision) cursor.revision = message.revision;
          onLive();
          latest.current?.onMessage(message);
        }
      } finally {
        clearTimeout(timer);
        silence.abort();
      }
    };
    const run = async () => {
      setState({ status: "connecting" });
      let failures = 0;
      const onLive = () => {
        failures = 0;
        setState((previous) => (previous.status === "live" ? previous : { status: "live" }));
      };
      while (!stop.signal.aborted) {
        const error = await follow(onLive).then(() => undefined, toApiError);
        if (stop.signal.aborted) return;
        if (error) noteFailure(error, token);
        if (error?.reason === "COMPACTED") cursor.revision = 0n;
        else if (error && !error.transient) return setState({ status: "failed", error });
        setState({ status: "reconnecting", error });
        await sleep(backoffMilliseconds(failures++), stop.signal);
      }
    };
    void run();
    return () => stop.abort();
  }, [active, ...inputs]);
  return state;
}
