// Hooks that load data and run actions.
import { useCallback, useEffect, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { type ApiError, toApiError } from "../api/errors";
import { clearReports, report } from "../api/reports";
import { session } from "../api/session";
import { sleep, visible } from "./async";
import { hasUnsaved } from "./guard";
import { Store, useStore } from "./store";

const RETRY_MILLISECONDS = 5000;
const ROW_SETTLE_MILLISECONDS = 150;

export interface Loaded<T> {
  /** Undefined until the first load succeeds. A reload keeps the previous data meanwhile. */
  data?: T;
  /** Why the last load failed. If there is `data` too, it may be out of date. */
  error?: ApiError;
  /** Loads again. Calls during a load are merged into one more load. */
  reload: () => void;
}

/** Returns whether the data may still exist and be readable despite this error. */
const isInconclusive = (error: ApiError): boolean => error.transient || error.isServerFault;

/**
 * Calls `load` now and when `inputs` change, and again after a failure of the server or the network. Any other
 * error drops the data, as soon as that loses no unsaved input. Never returns data that belongs to earlier inputs.
 */
export function useLoad<T>(load: (signal: AbortSignal) => Promise<T>, inputs: unknown[]): Loaded<T> {
  const latest = useRef(load);
  latest.current = load;
  const loader = useMemo(() => {
    const controller = new AbortController();
    const state = new Store<Omit<Loaded<T>, "reload">>({});
    let requested = 0;
    let retry: ReturnType<typeof setTimeout> | undefined;
    const reload = (): void => void (requested++ === 0 && run());
    const fail = (error: ApiError): void =>
      state.set({ error, data: isInconclusive(error) || hasUnsaved.value ? state.value.data : undefined });
    const run = async () => {
      while (requested > 0 && !controller.signal.aborted) {
        requested = 1;
        try {
          state.set({ data: await latest.current(controller.signal) });
        } catch (cause) {
          const error = toApiError(cause);
          fail(error);
          clearTimeout(retry);
          if (isInconclusive(error)) retry = setTimeout(reload, RETRY_MILLISECONDS);
        }
        requested -= 1;
      }
    };
    return { controller, state, reload, fail };
  }, inputs);
  useLayoutEffect(() => {
    loader.reload();
    const unsubscribe = hasUnsaved.subscribe(() => loader.state.value.error && loader.fail(loader.state.value.error));

    return () => {
      unsubscribe();
      loader.controller.abort();
    };
  }, [loader]);
  return { ...useStore(loader.state), reload: loader.reload };
}

/** Loads data for a table's row after a pause, so that a row that is scrolled past causes no request. */
export function useRowLoad<T>(load: (signal: AbortSignal) => Promise<T>, inputs: unknown[]): T | undefined {
  return useLoad(async (signal) => {
    await sleep(ROW_SETTLE_MILLISECONDS, signal);
    return signal.aborted ? undefined : load(signal);
  }, inputs).data;
}

export interface Action {
  busy: boolean;
  error?: ApiError;
  /** Runs `task` unless another is in progress, and records its error. */
  run: (task: () => Promise<unknown>) => void;
}

/**
 * Holds a result until `inputs` change. The setter belongs to the inputs of its render, so a response that arrives
 * after a change is dropped too. A result that is shown only once needs `useUncopied` instead.
 */
export function useResult<T>(inputs: unknown[]): [T | undefined, (result: T | undefined) => void] {
  const store = useMemo(() => new Store<T | undefined>(undefined), inputs);

  return [useStore(store), (result) => store.set(result)];
}

/**
 * Tracks a task that the user starts, such as a save. The error is cleared when `inputs` change. If the view closes
 * before the task fails, the page reports the error.
 */
export function useAction(inputs: unknown[] = []): Action {
  const [busy, setBusy] = useState(false);
  const [error, setError] = useResult<ApiError>(inputs);
  const running = useRef(false);
  const show = useRef<typeof setError | undefined>(setError);
  show.current = setError;
  useLayoutEffect(() => () => (show.current = undefined), []);

  const run = useCallback((task: () => Promise<unknown>) => {
    if (running.current) return;
    const owner = session.value;
    running.current = true;
    setBusy(true);
    show.current?.(undefined);
    clearReports();

    Promise.resolve()
      .then(task)
      .catch((cause) => {
        if (show.current) show.current(toApiError(cause));
        else if (session.value === owner) report([toApiError(cause).message], "danger");
      })
      .finally(() => {
        running.current = false;
        setBusy(false);
      });
  }, []);

  return { busy, error, run };
}

/** Calls `tick` periodically while the tab is visible, and at once when it becomes visible. */
export function useInterval(tick: () => void, milliseconds: number): void {
  const latest = useRef(tick);
  latest.current = tick;
  useEffect(() => {
    const tickIfVisible = () => visible.value && latest.current();
    const timer = setInterval(tickIfVisible, milliseconds);
    const unsubscribe = visible.subscribe(tickIfVisible);
    return () => {
      clearInterval(timer);
      unsubscribe();
    };
  }, [milliseconds]);
}

/** Returns a function that calls `task` at once, and then at most once per interval. */
export function useThrottled(task: () => void, milliseconds: number): () => void {
  const latest = useRef(task);
  latest.current = task;
  return useMemo(() => {
    let requested = 0;
    const run = async () => {
      for (; requested > 0; requested -= 1) {
        requested = 1;
        latest.current();
        await sleep(milliseconds);
      }
    };
    return () => void (requested++ === 0 && run());
  }, [milliseconds]);
}

const now = new Store(Date.now());
setInterval(() => visible.value && now.set(Date.now()), 1000);

/** Returns the time in milliseconds, and renders again every second. */
export function useNow(): number {
  useStore(now);
  return Date.now();
}
