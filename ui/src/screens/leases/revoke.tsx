// Confirms the revocation of a lease, or of a directory with a preview of its leases.
import { useCan } from "../../api/capabilities";
import { tokenInfo } from "../../api/token";
import { DescendantsNotice } from "../../components/descendants-notice";
import { ConfirmDialog } from "../../components/dialog";
import { Notice } from "../../components/states";
import { toast } from "../../components/toast";
import { cli } from "../../lib/command";
import { plural } from "../../lib/format";
import { Impact } from "./impact";
import type { LiveLeases } from "./live";
import { directoryOf, type LeaseNode, leases } from "./model";

/** Returns the policy path that allows revoking a lease or a directory. */
export function revokePath({ lease, path }: LeaseNode): string {
  return lease ? "sys/leases/revoke" : `sys/leases/revoke-prefix/${path.slice(0, -1)}`;
}

export function RevokeLeases({ node, live, onClose }: { node: LeaseNode; live: LiveLeases; onClose: () => void }) {
  const can = useCan([revokePath(node)]);
  const areTokens = node.path.startsWith("auth/");
  const report = (text: string, warnings: readonly string[] = []) => {
    toast([text, ...warnings].join(" "), warnings.length > 0 ? "warning" : "success");
    if (live.watch.status !== "live") live.list.reload();
  };
  const tokenWarning = areTokens && (
    <Notice tone="warning">
      A lease under auth/ stands for a token. Revoking it also revokes that token's descendants and their leases, which
      are not shown here.
    </Notice>
  );
  if (node.lease) {
    const run = () => leases.revokeLease({ leaseId: node.path }).then(() => report("Revoked the lease."));
    return (
      <ConfirmDialog
        title="Revoke this lease?"
        action="Revoke"
        danger
        command={cli("lease revoke", {}, node.path)}
        run={run}
        onClose={onClose}
      >
        <p>Its credential stops working, and cannot be restored.</p>
        {tokenWarning}
      </ConfirmDialog>
    );
  }
  const prefix = node.path.slice(0, -1);
  const ownOnly = !can(revokePath(node), "sudo");
  const revokeAll = async () => {
    const { ownLeasesOnly, warnings } = await leases.revokePrefix({ prefix, ownLeasesOnly: ownOnly });
    report(`Revoked ${ownLeasesOnly ? "only your" : "the"} leases under ${node.path}.`, warnings);
  };
  const ending = live.rows.filter(
    (lease) =>
      !lease.ending && lease.id.startsWith(node.path) && (!ownOnly || lease.owner === tokenInfo.value?.accessor),
  );
  return (
    <ConfirmDialog
      title={`Revoke the leases under ${node.path}?`}
      action="Revoke"
      danger
      wide
      command={cli("lease revoke", { prefix: true, own: ownOnly }, prefix)}
      confirmText="revoke"
      disabled={!can.ready || !live.list.complete}
      run={revokeAll}
      onClose={onClose}
    >
      <p>
        This revokes <strong>{plural(ending.length, "lease")}</strong> at once, and cannot be undone.
        {ownOnly && " Your token has no sudo on this path, so it revokes only its own leases."}
      </p>
      <div class="grid">
        <Impact title="Leases" names={ending.map((lease) => directoryOf(lease.id))} />
        <Impact title="Owners" names={ending.map((lease) => lease.ownerName || lease.owner || "Unknown")} />
      </div>
      {tokenWarning}
      {live.list.data?.descendantsOmitted && (
        <DescendantsNotice subject="leases" command={cli("lease revoke", { prefix: true, recursive: true }, prefix)} />
      )}
      <Notice>
        Batch tokens, and leases that your token cannot list, are missing from this preview.
        {live.list.data?.truncated && " There are too many leases to count them all."}
      </Notice>
    </ConfirmDialog>
  );
}
