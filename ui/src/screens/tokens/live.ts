// Keeps a list of tokens current. The server streams expiries and revocations, but not creations or renewals.
import { useMemo, useState } from "preact/hooks";
import { useCan } from "../../api/capabilities";
import { useWatch, type WatchState } from "../../api/grpc";
import { type LeaseEvent, LeaseEventKind, type WatchResponse } from "../../gen/tenure/v1/lease_pb";
import type { TokenSummary } from "../../gen/tenure/v1/token_pb";
import { useInterval, useThrottled } from "../../lib/hooks";
import { type Progressive, useProgressive } from "../../lib/progressive";
import { leases, watchPath } from "../leases/model";
import {
  buildForest,
  type Ending,
  findToken,
  type Forest,
  listTokens,
  type TokenFilter,
  type TokenList,
} from "./model";

/** A list up to this size is read again periodically. A longer one would burden the server and its audit log. */
const POLL_ROWS_MAX = 2000;
const POLL_MILLISECONDS = 15_000;
const RENDER_MILLISECONDS = 300;
/** How many children are looked up to learn whether a revocation left them as orphans. */
const ORPHAN_PROBES = 3;

export interface LiveTokens {
  list: Progressive<TokenList>;
  forest: Forest;
  watch: WatchState;
  isTooLongToPoll: boolean;
  /** Records that a token is no longer valid. */
  end: (accessor: string, ending: Ending) => void;
  /** Finds out whether a token whose countdown has run out was renewed. */
  recheck: (token: TokenSummary) => void;
}

export function useLiveTokens(filter: TokenFilter): LiveTokens {
  const inputs = [filter.ancestor, filter.policy];
  const list = useProgressive<TokenList>((publish, signal) => listTokens(filter, signal, publish), inputs);
  const endings = useMemo(() => new Map<string, Ending>(), inputs);
  const renewed = useMemo(() => new Map<string, TokenSummary>(), [list.data]);
  const rechecked = useMemo(() => new WeakSet<TokenSummary>(), inputs);
  const [version, setVersion] = useState(0);
  const changed = useThrottled(() => setVersion((previous) => previous + 1), RENDER_MILLISECONDS);
  const forest = useMemo(
    () => buildForest([...(list.data?.rows ?? []), ...renewed.values()], endings),
    [list.data, version],
  );
  const isTooLongToPoll = forest.byAccessor.size > POLL_ROWS_MAX;
  useInterval(() => list.complete && !isTooLongToPoll && list.reload(), POLL_MILLISECONDS);

  const end = (accessor: string, ending: Ending) => {
    if (!endings.get(accessor)?.withDescendants) endings.set(accessor, ending);
    changed();
  };
  const onEvent = async ({ kind, subject }: LeaseEvent) => {
    if (subject.case === "prefix" && /^auth(\/|$)/.test(subject.value)) list.reload();
    if (subject.case !== "tokenAccessor") return;
    const node = forest.byAccessor.get(subject.value);
    if (list.complete && (!node || node.ending?.withDescendants)) return;
    if (kind === LeaseEventKind.EXPIRED) return end(subject.value, { label: "Expired", withDescendants: true });
    end(subject.value, { label: "Revoked", withDescendants: false });
    // Revoking a token while keeping its children produces the same event.
    const children = node?.children.filter((child) => !child.ending).slice(0, ORPHAN_PROBES) ?? [];
    const survivors = await Promise.all(children.map((child) => findToken(child.token.accessor)));
    if (!list.complete || survivors.some(Boolean)) list.reload();
    else end(subject.value, { label: "Revoked", withDescendants: true });
  };
  const can = useCan([watchPath("")]);
  const watcher = {
    open: (startRevision: bigint | undefined, signal: AbortSignal) =>
      leases.watch({ endsOnly: true, startRevision }, { signal }),
    onMessage: (message: WatchResponse) => message.events.forEach((event) => void onEvent(event).catch(list.reload)),
    onReset: list.reload,
  };
  const watch = useWatch(can(watchPath(""), "sudo") ? watcher : undefined, inputs);

  const recheck = (token: TokenSummary) => {
    if (rechecked.has(token)) return;
    rechecked.add(token);
    const record = (found: TokenSummary | undefined) => {
      if (!found) return end(token.accessor, { label: "Expired", withDescendants: true });
      renewed.set(token.accessor, found);
      changed();
    };
    findToken(token.accessor).then(record, () => rechecked.delete(token));
  };
  return { list, forest, watch, isTooLongToPoll, end, recheck };
}
