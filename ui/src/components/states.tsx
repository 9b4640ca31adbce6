// Loading, empty, error and live states.
import type { ComponentChildren } from "preact";
import { useEffect, useRef } from "preact/hooks";
import type { ApiError } from "../api/errors";
import type { WatchState } from "../api/grpc";
import type { Loaded } from "../lib/hooks";
import { Button, type Tone } from "./controls";
import { Icon, type IconName } from "./icon";

export function Loading({ label = "Loading" }: { label?: string }) {
  return (
    <div class="state loading" role="status">
      <span class="spinner" />
      {label}…
    </div>
  );
}

export function Empty({
  icon = "search",
  title,
  children,
}: {
  icon?: IconName;
  title: string;
  children?: ComponentChildren;
}) {
  return (
    <div class="state">
      <Icon name={icon} />
      <h2>{title}</h2>
      {children}
    </div>
  );
}

export function Notice({
  tone = "neutral",
  actions,
  children,
}: {
  tone?: Tone;
  actions?: ComponentChildren;
  children: ComponentChildren;
}) {
  return (
    <div class={`notice ${tone}`} role={tone === "danger" ? "alert" : "status"}>
      {(tone === "danger" || tone === "warning") && <Icon name="alert" />}
      <div class="notice-text">{children}</div>
      {actions && <div class="row">{actions}</div>}
    </div>
  );
}

/** Scrolls its children into view when they appear, and when `subject` changes. */
export function InView({ subject, children }: { subject?: unknown; children: ComponentChildren }) {
  const element = useRef<HTMLDivElement>(null);
  useEffect(() => void element.current?.scrollIntoView({ block: "nearest" }), [subject]);
  return (
    <div ref={element} class="in-view">
      {children}
    </div>
  );
}

/** The error of an action, if there is one. */
export function ErrorNotice({ error }: { error?: ApiError }) {
  return error ? (
    <InView subject={error}>
      <Notice tone="danger">{error.message}</Notice>
    </InView>
  ) : null;
}

const TITLES = {
  unauthenticated: "Your token is not valid",
  denied: "Your token does not allow this",
  "not-found": "Not found",
  invalid: "The request failed",
  unavailable: "The server is unavailable",
  network: "The server is unreachable",
};

export function ErrorState({ error, retry }: { error: ApiError; retry?: () => void }) {
  return (
    <div class="state" role="alert">
      <Icon name={error.kind === "denied" ? "lock" : "alert"} />
      <h2>{TITLES[error.kind]}</h2>
      <p class="preserve">{error.message}</p>
      {retry && (
        <Button icon="refresh" onClick={retry}>
          Try again
        </Button>
      )}
    </div>
  );
}

/** Renders loaded data, or else the loading or error state. */
export function Async<T>({ state, children }: { state: Loaded<T>; children: (data: T) => ComponentChildren }) {
  if (state.data === undefined)
    return state.error ? <ErrorState error={state.error} retry={state.reload} /> : <Loading />;
  return (
    <>
      {state.error && (
        <Notice tone="warning" actions={<Button onClick={state.reload}>Try again</Button>}>
          This view may be out of date. {state.error.message}
        </Notice>
      )}
      {children(state.data)}
    </>
  );
}

const WATCH_LABELS = {
  connecting: "Connecting",
  live: "Live",
  reconnecting: "Reconnecting",
  paused: "Not live",
  failed: "Not live",
};

/** Shows whether a view follows changes. `error` is that of the load which a change starts. */
export function LiveBadge({ watch: stream, error }: { watch: WatchState; error?: ApiError }) {
  const watch: WatchState = error && stream.status === "live" ? { status: "failed", error } : stream;
  return (
    <span class={`watch ${watch.status}`} title={watch.error?.message}>
      {WATCH_LABELS[watch.status]}
    </span>
  );
}
