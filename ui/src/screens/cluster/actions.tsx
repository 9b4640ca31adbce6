// The operations on a cluster, each as a button with its dialog.
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { useCan } from "../../api/capabilities";
import { localTime } from "../../api/clock";
import { client } from "../../api/grpc";
import { send } from "../../api/http";
import { refreshNode } from "../../api/node";
import { Button } from "../../components/controls";
import { ConfirmDialog, Dialog } from "../../components/dialog";
import type { IconName } from "../../components/icon";
import { toast } from "../../components/toast";
import { Countdown, download, Facts, SecretValue } from "../../components/values";
import { BackupService } from "../../gen/tenure/v1/backup_pb";
import type { CreateJoinTokenResponse, Member } from "../../gen/tenure/v1/cluster_pb";
import { cli } from "../../lib/command";
import { useDraft } from "../../lib/drafts";
import { useUncopied } from "../../lib/guard";
import { cluster, seals } from "./model";

interface OperationProps {
  label: string;
  /** Shows only this icon on the button. */
  icon?: IconName;
  /** The token needs `sudo` here. */
  path: string;
  capability?: "read" | "update";
  command: string;
  danger?: boolean;
  confirmText?: string;
  run: () => Promise<unknown>;
  children: ComponentChildren;
}

function Operation({ label, icon, path, capability = "update", children, ...dialog }: OperationProps) {
  const can = useCan([path]);
  const [open, setOpen] = useState(false);
  if (!can(path, "sudo") || !can(path, capability)) return null;
  return (
    <>
      {icon ? (
        <Button variant="quiet" icon={icon} label={label} onClick={() => setOpen(true)} />
      ) : (
        <Button onClick={() => setOpen(true)}>{label}</Button>
      )}
      {open && (
        <ConfirmDialog {...dialog} title={`${label}?`} action={label} onClose={() => setOpen(false)}>
          <p>{children}</p>
        </ConfirmDialog>
      )}
    </>
  );
}

export function StepDown({ onDone }: { onDone: () => void }) {
  const run = () =>
    cluster
      .stepDown({})
      .then(() => toast("The leader has stepped down."))
      .then(onDone);
  return (
    <Operation label="Step down" path="sys/step-down" command={cli("operator step-down")} run={run}>
      The leader hands over to another unsealed voter. Writes pause briefly.
    </Operation>
  );
}

export function RemoveMember({ member, onDone }: { member: Member; onDone: () => void }) {
  const run = () =>
    cluster
      .removePeer({ peer: { case: "nodeId", value: member.nodeId } })
      .then(() => toast(`Removed ${member.name}.`))
      .then(onDone);
  const command = cli("operator raft remove-peer", { "node-id": member.nodeId });
  return (
    <Operation
      label={`Remove ${member.name}`}
      icon="trash"
      path="sys/storage/raft/remove-peer"
      command={command}
      danger
      confirmText={member.name}
      run={run}
    >
      The cluster rejects this node from now on. It can return only as a new node, with an empty data directory.
    </Operation>
  );
}

function JoinToken({ created, onClose }: { created: CreateJoinTokenResponse; onClose: () => void }) {
  const uncopied = useUncopied([created.joinToken]);
  return (
    <Dialog
      title="Join token"
      unsaved={uncopied && "The join token cannot be shown again. Discard it?"}
      onClose={onClose}
    >
      <p>
        Pass it to <code>tenure operator raft join</code> on the new node. It cannot be shown again.
      </p>
      <Facts
        facts={[
          ["Token", <SecretValue name="join token" value={created.joinToken} />],
          ["Expires in", <Countdown until={localTime(created.expireTime)} />],
        ]}
      />
    </Dialog>
  );
}

export function CreateJoinToken() {
  const [created, setCreated] = useDraft<CreateJoinTokenResponse | undefined>("join token", () => undefined);
  return (
    <>
      <Operation
        label="Create join token"
        path="sys/storage/raft/join-token"
        command={cli("operator raft join-token")}
        run={() => cluster.createJoinToken({}).then(setCreated)}
      >
        Anyone who has the token can add a node to this cluster for 15 minutes.
      </Operation>
      {created && <JoinToken created={created} onClose={() => setCreated(undefined)} />}
    </>
  );
}

/** `node` is the member that responded last, if the token may list the members. */
export function SealNode({ node, unsealsItself }: { node?: Member; unsealsItself: boolean }) {
  const isDirect = node?.apiAddress.replace(/\/$/, "") === location.origin;
  return (
    <Operation
      label="Seal this node"
      path="sys/seal"
      command={cli("operator seal", { address: node?.apiAddress ?? location.origin })}
      danger
      confirmText="seal"
      run={() => seals.seal({}).then(refreshNode)}
    >
      {isDirect ? node.name : "The node"} erases its keys from memory, and stops serving requests.{" "}
      {unsealsItself ? "It then unseals itself with its provider." : "Unsealing it takes the key shares."}
      {!isDirect && (
        <strong>
          {" "}
          If {location.origin} is a load balancer, any of its nodes may be sealed. To choose one, open that node's own
          address.
        </strong>
      )}
    </Operation>
  );
}

export function RaiseVersion({ version, onDone }: { version: number; onDone: () => void }) {
  const run = async () => {
    const { clusterVersion } = await cluster.raiseClusterVersion({});
    toast(`The cluster version is ${clusterVersion}.`);
    onDone();
  };
  return (
    <Operation
      label={`Raise to version ${version}`}
      path="sys/cluster-version/raise"
      command={cli("operator cluster-version raise")}
      danger
      confirmText="raise"
      run={run}
    >
      This enables the features of this release, and cannot be undone: older releases will refuse to start. Save a
      snapshot first.
    </Operation>
  );
}

export function ResumeExpiration({ onDone }: { onDone: () => void }) {
  const run = () => client(BackupService).resumeExpiration({}).then(onDone);
  return (
    <Operation
      label="Resume expiration"
      path="sys/expiration/resume"
      command={cli("operator expiration resume")}
      danger
      run={run}
    >
      Tenure cleans up expired tokens and leases again. Do not resume while another cluster still uses the snapshot's
      databases and cloud accounts, because this deletes users and rotates passwords there.
    </Operation>
  );
}

export function SaveSnapshot() {
  const path = "sys/storage/raft/snapshot";
  const run = async () =>
    download(
      `tenure-${new Date().toISOString().replace(/[-:]|\.\d+/g, "")}.snap`,
      await (await send("GET", path)).blob(),
    );
  return (
    <Operation
      label="Download snapshot"
      path={path}
      capability="read"
      command={cli("operator raft snapshot save", {}, "backup.snap")}
      run={run}
    >
      The file is encrypted, and restoring it takes the cluster's current seal. The browser holds all of it before
      saving, so use the command for a large cluster.
    </Operation>
  );
}
