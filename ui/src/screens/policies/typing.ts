import { useRef } from "preact/hooks";
import { sleep } from "../../lib/async";
import { type Loaded, useLoad } from "../../lib/hooks";

/** How long typing must pause before a request is sent. */
const PAUSE_MILLISECONDS = 350;

/** Like `useLoad`, for inputs that are being typed. The previous result stays, marked as stale, until the next arrives. */
export function useLoadWhileTyping<T>(
  load: (signal: AbortSignal) => Promise<T>,
  inputs: unknown[],
): Loaded<T> & { stale: boolean } {
  const previous = useRef<T | undefined>(undefined);
  const loaded = useLoad(async (signal) => {
    await sleep(PAUSE_MILLISECONDS, signal);
    signal.throwIfAborted();
    return load(signal);
  }, inputs);
  const stale = loaded.data === undefined && !loaded.error;
  if (!stale) previous.current = loaded.data;
  return { ...loaded, data: previous.current, stale };
}
