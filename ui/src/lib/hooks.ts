// Hooks that load data and run actions.
import { useCallback, useEffect, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { type ApiError, toApiError } from "../api/errors";
import { sleep, visible } from "./async";
import { Store, useStore } from "./store";

const RETRY_MILLISECONDS = 5000;
const ROW_SETTLE_MILLISECONDS = 150;

export interface Loaded<T> {
  /** Undefined until the first load succeeds. A reload keeps the previous data meanwhile. */
  data?: T;
  error?: ApiError;
  /** Loads again. Calls during a load are merged into one more load. */
  reload: () => void;
}

/**
 * Calls `load` now and when `inputs` change, and again after a transient error.
 * Never returns data that belongs to earlier inputs.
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
    const run = async () => {
      while (requested > 0 && !controller.signal.aborted) {
        requested = 1;
        try {
          state.set({ data: await latest.current(controller.signal) });
        } catch (cause) {
          const error = toApiError(cause);
          state.set({ error, data: error.transient ? state.value.data : undefined });
          clearTimeout(retry);
          if (error.transient) retry = setTimeout(reload, RETRY_MILLISECONDS);
        }
        requested -= 1;
      }
    };
    return { controller, state, reload };
  }, inputs);
  useLayoutEffect(() => {
    loader.reload();
    return () => loader.controller.abort();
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

/** Tracks a task that the user starts, such as a save. */
export function useAction(): Action {
  const [state, setState] = useState<Omit<Action, "run">>({ busy: false });
  const running = useRef(false);
  const run = useCallback((task: () => Promise<unknown>) => {
    if (running.current) return;
    running.current = true;
    setState({ busy: true });
    Promise.resolve()
      .then(task)
      .then(() => setState({ busy: false }))
      .catch((cause) => setState({ busy: false, error: toApiError(cause) }))
      .finally(() => (running.current = false));
  }, []);
  return { ...state, run };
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
