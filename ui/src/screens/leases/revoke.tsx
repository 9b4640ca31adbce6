// Confirms the revocation of a lease, or of a directory with a preview of its leases.
import { useCan } from "../../api/capabilities";
import { tokenInfo } from "../../api/token";
import { DescendantsNotice } from "../../components/descendants-notice";
import { ConfirmDialog } from "../../components/dialog";
import { Loading, Notice } from "../../components/states";
import { toast } from "../../components/toast";
import { cli } from "../../lib/command";
import { useLoad } from "../../lib/hooks";
import { Count, Impact } from "./impact";
import { covers, directoryOf, type LeaseList, type LeaseNode, leases, listValidLeases } from "./model";

/** Returns the policy path that allows revoking a lease or a directory. */
export function revokePath({ lease, path }: LeaseNode): string {
  return lease ? "sys/leases/revoke" : `sys/leases/revoke-prefix/${path.slice(0, -1)}`;
}

interface Props {
  node: LeaseNode;
  /** Also runs after an error, because a lease is revoked even if its credential cannot be removed. */
  onSettled: () => void;
  onClose: () => void;
}

function TokenWarning({ path }: { path: string }) {
  if (!path.startsWith("auth/")) return null;

  return (
    <Notice tone="warning">
      A lease under auth/ stands for a token. Revoking it also revokes that token's descendants and their leases, which
      are not shown here.
    </Notice>
  );
}

function RevokeOne({ node: { path }, onSettled, onClose }: Props) {
  const run = async () => {
    await leases.revokeLease({ leaseId: path }).finally(onSettled);
    toast("Revoked the lease.");
  };

  return (
    <ConfirmDialog
      title="Revoke this lease?"
      action="Revoke"
      danger
      command={cli("lease revoke", {}, path)}
      run={run}
      onClose={onClose}
    >
      <p>Its credential stops working, and cannot be restored.</p>
      <TokenWarning path={path} />
    </ConfirmDialog>
  );
}

/** `list` is undefined if the leases could not be listed. */
function Preview({ list, prefix, ownOnly }: { list?: LeaseList; prefix: string; ownOnly: boolean }) {
  const own = tokenInfo.value?.accessor;
  const isCovered = list !== undefined && covers(list, prefix);
  const ending = list?.rows.filter(({ owner }) => !ownOnly || !isCovered || owner === own) ?? [];
  const exact = list?.truncated === false && (ownOnly || isCovered);

  return (
    <>
      <p>
        This revokes <Count count={ending.length} noun="lease" exact={exact} /> at once, and cannot be undone.
        {ownOnly && " Your token has no sudo on this path, so it revokes only its own leases."}
      </p>
      <div class="grid">
        <Impact title="Leases" names={ending.map((lease) => directoryOf(lease.id))} />
        <Impact title="Owners" names={ending.map((lease) => lease.ownerName || lease.owner || "Unknown")} />
      </div>
      {list && !ownOnly && !isCovered && (
        <Notice tone="warning">
          Your token can list only its own leases here, but this revokes the leases of all tokens.
        </Notice>
      )}
      {list?.truncated && <Notice tone="warning">There are too many leases to count them all.</Notice>}
      {list?.descendantsOmitted && (
        <DescendantsNotice subject="leases" command={cli("lease revoke", { prefix: true, recursive: true }, prefix)} />
      )}
      {/^auth(\/|$)/.test(prefix) && <Notice>Batch tokens are revoked too, but cannot be counted.</Notice>}
    </>
  );
}

function RevokeDirectory({ node, onSettled, onClose }: Props) {
  const prefix = node.path.slice(0, -1);
  const can = useCan([revokePath(node)]);
  const ownOnly = !can(revokePath(node), "sudo");
  const { data, error } = useLoad((signal) => listValidLeases(prefix, signal), [prefix]);
  const isReady = can.ready && (data ?? error) !== undefined;

  const run = async () => {
    const { ownLeasesOnly } = await leases.revokePrefix({ prefix, ownLeasesOnly: ownOnly }).finally(onSettled);
    toast(`Revoked ${ownLeasesOnly ? "only your" : "the"} leases under ${node.path}.`);
  };

  return (
    <ConfirmDialog
      title={`Revoke the leases under ${node.path}?`}
      action="Revoke"
      danger
      wide
      command={cli("lease revoke", { prefix: true, own: ownOnly }, prefix)}
      confirmText="revoke"
      disabled={!isReady}
      run={run}
      onClose={onClose}
    >
      {isReady ? <Preview list={data} prefix={prefix} ownOnly={ownOnly} /> : <Loading label="Counting the leases" />}
      {error && <Notice tone="warning">The leases could not be listed. {error.message}</Notice>}
      <TokenWarning path={node.path} />
    </ConfirmDialog>
  );
}

export function RevokeLeases(props: Props) {
  return props.node.lease ? <RevokeOne {...props} /> : <RevokeDirectory {...props} />;
}
