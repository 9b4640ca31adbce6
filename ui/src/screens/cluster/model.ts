// Polls the state of the cluster. The parts load separately, so that an outage hides only those that need a leader.
import { useEffect, useState } from "preact/hooks";
import { loadCan } from "../../api/capabilities";
import { client } from "../../api/grpc";
import { ClusterService, type GetClusterStatusResponse, type Member, MemberRole } from "../../gen/tenure/v1/cluster_pb";
import { type Problem, SealService, type SealStatus } from "../../gen/tenure/v1/seal_pb";
import { type Loaded, useInterval, useLoad } from "../../lib/hooks";
import { type Metrics, parseMetrics } from "./metrics";

export const STATUS_PATH = "sys/storage/raft/configuration";
export const METRICS_PATH = "sys/metrics";
export const POLL_MILLISECONDS = 3000;
/** How much history the charts show. */
const HISTORY_MILLISECONDS = 180_000;
const TIMEOUT_MILLISECONDS = 10_000;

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

/** Polls `load`. The data is null, and nothing is requested, if the token may not read `path`. */
function usePolled<T>(
  path: string | undefined,
  load: (options: { signal: AbortSignal; timeoutMs: number }) => Promise<T>,
): Polled<T> {
  const allowed = useLoad(async () => path === undefined || (await loadCan([path]))(path, "read"), []).data;
  const loaded = useLoad(
    async (signal) =>
      allowed ? load({ signal, timeoutMs: TIMEOUT_MILLISECONDS }) : allowed === false ? null : undefined,
    [allowed],
  );
  const [history, setHistory] = useState<Observation<T>[]>([]);
  useInterval(() => allowed && loaded.error?.kind !== "denied" && loaded.reload(), POLL_MILLISECONDS);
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
  reload: () => void;
}

export function useClusterState(): ClusterState {
  const seal = usePolled(undefined, async (options) => (await seals.getSealStatus({}, options)).status);
  const status = usePolled(STATUS_PATH, (options) => cluster.getClusterStatus({}, options));
  const active = usePolled(METRICS_PATH, async (options) => {
    const { nodeId, text, problems } = await cluster.getActiveNodeMetrics({}, options);
    return { nodeId, problems, metrics: parseMetrics(text) };
  });
  return { seal, status, active, reload: () => [seal, status, active].forEach((part) => part.reload()) };
}

/** Returns whether the active node's figures are current. During an outage, the request for them takes a while to fail. */
export function reachesActiveNode({ seal, status, active }: ClusterState): boolean {
  return !active.error && !status.data?.withoutQuorum && !seal.data?.ha?.noQuorum;
}

/** Returns whether a member is the one that sent the status. Only that one reports its clock skew. */
export function isResponder(member: Member): boolean {
  return member.state?.clockSkew !== undefined;
}

/** Returns how many committed entries a member has yet to apply, or undefined if it did not respond. */
export function lag({ committedIndex }: GetClusterStatusResponse, { state }: Member): number | undefined {
  return state && Math.max(0, Number(committedIndex - state.appliedIndex));
}

/** Returns how many more voters can fail before the quorum is lost. A sealed node still votes. */
export function failureTolerance({ members }: GetClusterStatusResponse): number {
  const voters = members.filter((member) => member.role === MemberRole.VOTER);
  const available = voters.filter(({ state }) => state && !state.suspect && !state.diskStalled && !state.lagging);
  return Math.max(0, available.length - Math.floor(voters.length / 2) - 1);
}
