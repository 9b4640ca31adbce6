import { Badge } from "../../components/controls";
import { Card } from "../../components/page";
import { Async } from "../../components/states";
import { Table } from "../../components/table";
import { type GetClusterStatusResponse, type Member, MemberRole } from "../../gen/tenure/v1/cluster_pb";
import { plural } from "../../lib/format";
import { href } from "../../lib/router";
import { CreateJoinToken, RemoveMember, StepDown } from "./actions";
import { type ClusterState, isResponder, knowsMembers, lacksQuorum, lag } from "./model";

const ROLES: Partial<Record<MemberRole, string>> = {
  [MemberRole.VOTER]: "Voter",
  [MemberRole.NON_VOTER]: "Read replica",
};

function State({ member, cluster }: { member: Member; cluster: ClusterState }) {
  const { state, active } = member;
  if (cluster.unreachable && isResponder(member)) return <Badge tone="danger">Unreachable</Badge>;
  if (!knowsMembers(cluster)) return <Badge>Unknown</Badge>;
  if (!state) return <Badge tone="danger">Unreachable</Badge>;
  if (state.suspect) return <Badge tone="danger">Suspect</Badge>;
  if (state.sealed) return <Badge tone="warning">Sealed</Badge>;
  if (state.diskStalled) return <Badge tone="danger">Disk stalled</Badge>;
  if (state.lagging) return <Badge tone="warning">Lagging</Badge>;
  if (active && lacksQuorum(cluster)) return <Badge tone="danger">No quorum</Badge>;
  return active ? <Badge tone="success">Active</Badge> : <Badge>Standby</Badge>;
}

/** Another member's name links to its own Cluster page. */
function Name({ member }: { member: Member }) {
  const name = <strong>{member.name}</strong>;
  const url = `${member.apiAddress.replace(/\/$/, "")}${href("cluster")}`;

  return (
    <span title={member.name}>
      {!isResponder(member) && /^https?:\/\//i.test(url) ? <a href={url}>{name}</a> : name}{" "}
      {isResponder(member) && <small class="muted">this node</small>}
    </span>
  );
}

function MemberTable({ status, cluster }: { status: GetClusterStatusResponse; cluster: ClusterState }) {
  const isCurrent = knowsMembers(cluster);
  const describeLag = (entries: number | undefined) =>
    entries === undefined ? "–" : entries === 0 ? "None" : plural(entries, "entry", "entries");
  return (
    <Table
      label="Members"
      rows={status.members}
      rowKey={(member) => String(member.nodeId)}
      columns={[
        { title: "Name", cell: (member) => <Name member={member} /> },
        { title: "State", width: "116px", cell: (member) => <State member={member} cluster={cluster} /> },
        {
          title: "Role",
          width: "116px",
          optional: true,
          cell: ({ leader, role }) => (leader && isCurrent ? "Leader" : (ROLES[role] ?? "Learner")),
        },
        {
          title: "Lag",
          width: "100px",
          cell: (member) => <span class="numeric">{describeLag(isCurrent ? lag(status, member) : undefined)}</span>,
        },
        {
          title: "Address",
          width: "26%",
          optional: true,
          cell: ({ apiAddress, peerAddress }) => (
            <span class="muted" title={`Peer address: ${peerAddress}`}>
              {apiAddress}
            </span>
          ),
        },
        { title: "Version", width: "90px", optional: true, cell: ({ state }) => state?.version || "–" },
        status.members.length > 1 && {
          title: "Actions",
          width: "44px",
          actions: true,
          cell: (member) => <RemoveMember member={member} onDone={cluster.reload} />,
        },
      ]}
    />
  );
}

export function Members({ state }: { state: ClusterState }) {
  const { status, reload } = state;
  return (
    <Card
      title="Members"
      flush
      actions={
        <>
          {(status.data?.members.length ?? 0) > 1 && <StepDown onDone={reload} />}
          <CreateJoinToken />
        </>
      }
    >
      <Async state={status}>{(found) => found && <MemberTable status={found} cluster={state} />}</Async>
    </Card>
  );
}
