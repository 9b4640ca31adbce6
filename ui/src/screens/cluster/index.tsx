// The cluster screen. Without any permission, it still shows the public status of the node that serves the page.
import type { ComponentChildren } from "preact";
import { localTime } from "../../api/clock";
import { node } from "../../api/node";
import { Badge, type Tone } from "../../components/controls";
import { Card, Page } from "../../components/page";
import { Async, Empty, Notice } from "../../components/states";
import { Facts, Time } from "../../components/values";
import type { SealStatus } from "../../gen/tenure/v1/seal_pb";
import { cli } from "../../lib/command";
import { plural } from "../../lib/format";
import { useStore } from "../../lib/store";
import { RaiseVersion, ResumeExpiration, SealNode } from "./actions";
import { Backups } from "./backups";
import { Charts } from "./charts";
import "./cluster.css";
import { Members } from "./members";
import {
  type ClusterState,
  isResponder,
  knowsMembers,
  lacksQuorum,
  redundancy,
  STATUS_PATH,
  useClusterState,
} from "./model";
import { currentProblems, ProblemCard } from "./problems";
import { LastStateCheck } from "./state-check";

function health(state: ClusterState): [label: string, tone: Tone] | undefined {
  const { seal, status } = state;
  if (state.unreachable) return ["Unreachable", "danger"];
  if (lacksQuorum(state)) return ["No quorum", "danger"];
  if (!seal.data || (status.data === undefined && !status.error)) return undefined;
  const members = status.data?.members;
  if (members ? !members.some((member) => member.active) : !seal.data.ha?.leaderAddress) return ["No leader", "danger"];
  const isImpaired =
    status.error ||
    status.data?.lastStateCheck?.verdict === "failed" ||
    members?.some((member) => !member.state || member.state.sealed || member.state.suspect);
  return isImpaired || currentProblems(state).length > 0 ? ["Needs attention", "warning"] : ["Healthy", "success"];
}

function summarize(state: ClusterState): string | undefined {
  const { seal, status } = state;
  if (state.unreachable) return "The state of the cluster is unknown. To see it, open another member.";
  if (lacksQuorum(state)) return "This node has no quorum, so it serves neither reads nor writes.";
  if (!status.data || !knowsMembers(state))
    return seal.data?.ha?.leaderAddress && `The leader is ${seal.data.ha.leaderAddress}.`;

  const leader = status.data.members.find((member) => member.leader && member.state);
  if (!leader) return "This node knows no leader, so it serves neither reads nor writes.";

  const { successors, tolerance } = redundancy(status.data);
  const failures =
    tolerance > 0 ? `survives the loss of ${plural(tolerance, "voter")}` : "cannot survive the loss of a voter";
  const reason = successors === 0 && status.data.members.length > 1 ? " No standby could take over." : "";
  return `${leader.name} leads in term ${status.data.term}. The cluster ${failures}.${reason}`;
}

function describeNode(seal: SealStatus, state: ClusterState): ComponentChildren {
  if (state.unreachable) return "Not responding";
  if (seal.sealed) return "Sealed";
  if (lacksQuorum(state)) return "Unsealed, without a quorum";

  const activeSince = localTime(seal.ha?.activeSince);
  if (!activeSince) return "Unsealed, standby";

  return (
    <>
      Unsealed, and became active <Time value={activeSince} />
    </>
  );
}

function SealAndVersion({ seal, state }: { seal: SealStatus; state: ClusterState }) {
  const pending = seal.ha?.pendingClusterVersion ?? 0;
  return (
    <div class="grid">
      <Card
        title="Seal"
        flush
        actions={<SealNode node={state.status.data?.members.find(isResponder)} unsealsItself={seal.recoverySeal} />}
      >
        <Facts
          facts={[
            [
              "Type",
              <>
                {seal.type} {seal.migration && <Badge tone="warning">Migration pending</Badge>}
              </>,
            ],
            [seal.recoverySeal ? "Recovery shares" : "Key shares", `${seal.threshold} of ${seal.shares} needed`],
            ["This node", describeNode(seal, state)],
          ]}
        />
      </Card>
      <Card title="Version" flush actions={pending > 0 && <RaiseVersion version={pending} onDone={state.reload} />}>
        <Facts
          facts={[
            ["This node", seal.version],
            [
              "Cluster version",
              <>
                {seal.ha?.clusterVersion} {pending > 0 && <Badge tone="accent">This node supports {pending}</Badge>}
              </>,
            ],
            ["Cluster ID", <code>{seal.clusterId}</code>],
          ]}
        />
      </Card>
    </div>
  );
}

export function Cluster() {
  if (!useStore(node).seal?.snapshot_time) return <RunningCluster />;

  return (
    <Page title="Cluster">
      <Empty title="A snapshot has no running cluster" />
    </Page>
  );
}

function RunningCluster() {
  const state = useClusterState();
  const [label, tone] = health(state) ?? [];
  const { status, active } = state;
  return (
    <Page
      title="Cluster"
      badges={<span role="status">{label && <Badge tone={tone}>{label}</Badge>}</span>}
      description={summarize(state)}
      commands={[
        ["Print this node's status and problems", cli("status")],
        status.data !== null && ["List the members", cli("operator raft list-peers")],
        status.data !== null && ["Compare the members' states", cli("operator raft verify")],
        active.data !== null && ["Print the metrics", cli("operator metrics")],
      ]}
      actions={state.seal.data?.ha?.expirationHeld && <ResumeExpiration onDone={state.reload} />}
    >
      <Async state={state.seal}>
        {(seal) =>
          seal && (
            <>
              {status.data?.withoutQuorum && (
                <Notice tone="warning">
                  No quorum confirmed this view. It is the last state that this node knows.
                </Notice>
              )}
              {currentProblems(state).map((report) => (
                <ProblemCard key={report.reporter + report.problem.kind} report={report} />
              ))}
              <Charts state={state} />
              {status.data !== null && <Members state={state} />}
              {status.data && <LastStateCheck check={status.data.lastStateCheck} />}
              <SealAndVersion seal={seal} state={state} />
              {status.data === null && active.data === null ? (
                <p class="muted">
                  Showing the members requires read on {STATUS_PATH}. Charts and backups require read on sys/metrics.
                </p>
              ) : (
                <Backups state={state} />
              )}
            </>
          )
        }
      </Async>
    </Page>
  );
}
