// Polls the state of the cluster. The parts load separately, so that an outage hides only those that need a leader.
import { useEffect, useMemo, useState } from "preact/hooks";
import { loadCan } from "../../api/capabilities";
import { orElse } from "../../api/errors";
import { client } from "../../api/grpc";
import { node } from "../../api/node";
import { ClusterService, type GetClusterStatusResponse, type Member, MemberRole } from "../../gen/tenure/v1/cluster_pb";
import { type Problem, SealService, type SealStatus } from "../../gen/tenure/v1/seal_pb";
import { sleep } from "../../lib/async";
import { type Loaded, useInterval, useLoad } from "../../lib/hooks";
import { useStore } from "../../lib/store";
import { type Metrics, parseMetrics } from "./metrics";

export const STATUS_PATH = "sys/storage/raft/configuration";
export const METRICS_PATH = "sys/metrics";
export const POLL_MILLISECONDS = 3000;
/** How much history the charts show. */
const HISTORY_MILLISECONDS = 180_000;
const TIMEOUT_MILLISECONDS = 10_000;
const CAPABILITY_WAIT_MILLISECONDS = 1000;

export const cluster = client(ClusterService);
export const seals = client(SealService);

export interface ActiveNode {
  nodeId: bigint;
  metrics: Metrics;
  problems: readonly Problem[];
}

export interface Observation<T> {
  at: number;
  value: T;
}

export interface Polled<T> extends Loaded<T | null> {
  history: readonly Observation<T>[];
}

/** Returns false if the token may not read `path`. That check needs a quorum, so a slow one counts as true. */
function mayRead(path: string): Promise<boolean> {
  const checked = loadCan([path]).then(
    (can) => can(path, "read"),
    () => true,
  );

  return Promise.race([checked, sleep(CAPABILITY_WAIT_MILLISECONDS).then(() => true)]);
}

/** Polls `load`. The data is null, and polling stops, if the token may not read `path`. */
function usePolled<T>(
  path: string | undefined,
  load: (options: { signal: AbortSignal; timeoutMs: number }) => Promise<T>,
): Polled<T> {
  const allowed = useMemo(async () => path === undefined || mayRead(path), []);
  const loaded = useLoad(
    async (signal) =>
      (await allowed) ? orElse(load({ signal, timeoutMs: TIMEOUT_MILLISECONDS }), null, "denied") : null,
    [],
  );
  const [history, setHistory] = useState<Observation<T>[]>([]);
  useInterval(() => loaded.data !== null && loaded.reload(), POLL_MILLISECONDS);
  useEffect(() => {
    const [at, value] = [Date.now(), loaded.data];
    if (value)
      setHistory((previous) => [...previous.filter((each) => at - each.at < HISTORY_MILLISECONDS), { at, value }]);
  }, [loaded.data]);
  return { ...loaded, history };
}

export interface ClusterState {
  /** The node that serves the page. */
  seal: Polled<SealStatus | undefined>;
  status: Polled<GetClusterStatusResponse>;
  active: Polled<ActiveNode>;
  /** Whether the node that serves the page has stopped responding. The other fields are then out of date. */
  unreachable: boolean;
  reload: () => void;
}

export function useClusterState(): ClusterState {
  const seal = usePolled(undefined, async (options) => (await seals.getSealStatus({}, options)).status);
  const status = usePolled(STATUS_PATH, (options) => cluster.getClusterStatus({}, options));
  const active = usePolled(METRICS_PATH, async (options) => {
    const { nodeId, text, problems } = await cluster.getActiveNodeMetrics({}, options);
    return { nodeId, problems, metrics: parseMetrics(text) };
  });
  const unreachable = useStore(node).unreachable || seal.error !== undefined;

  // The page reports an unreachable node once, instead of above each part.
  const quiet = <T>(part: Polled<T>): Polled<T> =>
    unreachable && part.data !== undefined ? { ...part, error: undefined } : part;

  return {
    seal: quiet(seal),
    status: quiet(status),
    active: quiet(active),
    unreachable,
    reload: () => [seal, status, active].forEach((part) => part.reload()),
  };
}

export function lacksQuorum({ seal, status }: ClusterState): boolean {
  return Boolean(seal.data?.ha?.noQuorum || status.data?.withoutQuorum);
}

/** Returns whether the members' states are current. */
export function knowsMembers({ unreachable, status }: ClusterState): boolean {
  return !unreachable && !status.error;
}

/** Returns whether the active node's figures are current. During an outage, the request for them takes a while to fail. */
export function reachesActiveNode(state: ClusterState): boolean {
  return !state.unreachable && !state.active.error && !lacksQuorum(state);
}

/** Returns whether a member is the one that sent the status. Only that one reports its clock skew. */
export function isResponder(member: Member): boolean {
  return member.state?.clockSkew !== undefined;
}

/** Returns how many committed entries a member has yet to apply, or undefined if it did not respond. */
export function lag({ committedIndex }: GetClusterStatusResponse, { state }: Member): number | undefined {
  return state && Math.max(0, Number(committedIndex - state.appliedIndex));
}

/**
 * Returns how many standbys could take over, and how many voters can fail before service stops. A sealed node counts
 * toward the quorum, but cannot take over.
 */
export function redundancy({ members }: GetClusterStatusResponse): { successors: number; tolerance: number } {
  const voters = members.filter((member) => member.role === MemberRole.VOTER);
  const voting = voters.filter(({ state }) => state && !state.suspect && !state.diskStalled && !state.lagging);
  const unsealed = voting.filter(({ state }) => !state?.sealed);
  const spareVotes = voting.length - Math.floor(voters.length / 2) - 1;

  return {
    successors: unsealed.filter((member) => !member.active).length,
    tolerance: Math.max(0, Math.min(spareVotes, unsealed.length - 1)),
  };
}
