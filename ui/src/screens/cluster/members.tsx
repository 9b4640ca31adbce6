import { Badge } from "../../components/controls";
import { Card } from "../../components/page";
import { Async } from "../../components/states";
import { Table } from "../../components/table";
import { type GetClusterStatusResponse, type Member, MemberRole } from "../../gen/tenure/v1/cluster_pb";
import { plural } from "../../lib/format";
import { CreateJoinToken, RemoveMember, StepDown } from "./actions";
import { type ClusterState, isResponder, lag } from "./model";

const ROLES: Partial<Record<MemberRole, string>> = {
  [MemberRole.VOTER]: "Voter",
  [MemberRole.NON_VOTER]: "Read replica",
};

function State({ member: { state, active } }: { member: Member }) {
  if (!state) return <Badge tone="danger">Unreachable</Badge>;
  if (state.suspect) return <Badge tone="danger">Suspect</Badge>;
  if (state.sealed) return <Badge tone="warning">Sealed</Badge>;
  if (state.diskStalled) return <Badge tone="danger">Disk stalled</Badge>;
  if (state.lagging) return <Badge tone="warning">Lagging</Badge>;
  return active ? <Badge tone="success">Active</Badge> : <Badge>Standby</Badge>;
}

function MemberTable({ status, onChange }: { status: GetClusterStatusResponse; onChange: () => void }) {
  const describeLag = (entries: number | undefined) =>
    entries === undefined ? "–" : entries === 0 ? "None" : plural(entries, "entry", "entries");
  return (
    <Table
      label="Members"
      rows={status.members}
      rowKey={(member) => String(member.nodeId)}
      columns={[
        {
          title: "Name",
          cell: (member) => (
            <span title={member.name}>
              <strong>{member.name}</strong> {isResponder(member) && <small class="muted">this node</small>}
            </span>
          ),
        },
        { title: "State", width: "116px", cell: (member) => <State member={member} /> },
        {
          title: "Role",
          width: "116px",
          optional: true,
          cell: ({ leader, role }) => (leader ? "Leader" : (ROLES[role] ?? "Learner")),
        },
        {
          title: "Lag",
          width: "100px",
          cell: (member) => <span class="numeric">{describeLag(lag(status, member))}</span>,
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
          cell: (member) => <RemoveMember member={member} onDone={onChange} />,
        },
      ]}
    />
  );
}

export function Members({ state: { status, reload } }: { state: ClusterState }) {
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
      <Async state={status}>{(found) => found && <MemberTable status={found} onChange={reload} />}</Async>
    </Card>
  );
}
