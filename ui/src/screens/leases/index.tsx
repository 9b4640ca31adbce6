// The leases screen: all leases at /ui/leases, or those under /ui/leases/<prefix>.
import { useMemo, useState } from "preact/hooks";
import { type Can, useCan } from "../../api/capabilities";
import { tokenInfo } from "../../api/token";
import { Badge, Button, Form, TextField } from "../../components/controls";
import { DescendantsNotice } from "../../components/descendants-notice";
import { Dialog } from "../../components/dialog";
import { Icon } from "../../components/icon";
import { ListToolbar } from "../../components/list-toolbar";
import { Page } from "../../components/page";
import { Async, Empty, Loading, Notice } from "../../components/states";
import { type Column, Tree } from "../../components/table";
import { CopyButton, Countdown } from "../../components/values";
import { cli } from "../../lib/command";
import { plural } from "../../lib/format";
import { href, navigate, type Route } from "../../lib/router";
import { useSearch } from "../../lib/search";
import { useStore } from "../../lib/store";
import { CapMark } from "./cap-mark";
import "./leases.css";
import { type LiveLeases, useLiveLeases } from "./live";
import { buildTree, type Lease, type LeaseList, type LeaseNode, leases, MAX_LEASES } from "./model";
import { RenewDialog } from "./renew";
import { RevokeLeases, revokePath } from "./revoke";

const RENEW_PATH = "sys/leases/renew";
const REVOKE_PATH = "sys/leases/revoke";
const LOOKUP_PATH = "auth/token/lookup-accessor";
/** Trees up to this size start fully expanded. */
const SMALL_TREE = 100;

function describeCoverage({ coverage, descendantsOmitted }: LeaseList, prefix: string): string {
  if (coverage.includes(prefix)) return `The leases of all tokens${descendantsOmitted ? ", in this namespace" : ""}.`;
  const others = coverage.length > 0 ? `, and all leases under ${coverage.map((mount) => `${mount}/`).join(", ")}` : "";
  return `Your token's leases${others}. Listing every lease requires sudo on the exact path sys/leases/lookup${prefix && `/${prefix}/`}.`;
}

function RevokeDirectory({ node, onClick }: { node: LeaseNode; onClick: () => void }) {
  const allowed = useCan([revokePath(node)])(revokePath(node), "update");
  return allowed && node.count > 0 ? (
    <Button variant="quiet" icon="trash" label={`Revoke ${node.path}`} onClick={onClick} />
  ) : null;
}

function OpenPrefix({ initial, onClose }: { initial: string; onClose: () => void }) {
  const [prefix, setPrefix] = useState(initial);
  const open = () => {
    navigate(href("leases", prefix.trim().replace(/^\/+|\/+$/g, "")));
    onClose();
  };
  return (
    <Dialog title="Open a prefix" onClose={onClose}>
      <Form onSubmit={open}>
        <TextField
          label="Prefix"
          hint="Whole segments, such as database/creds/reader."
          value={prefix}
          onInput={setPrefix}
          autofocus
        />
        <div class="row end">
          <Button submit variant="primary">
            Open
          </Button>
        </div>
      </Form>
    </Dialog>
  );
}

function Expiry({ lease: { expiresAt, tokenExpiresAt, unlisted } }: { lease: Lease }) {
  return (
    <>
      {unlisted && <span title="Its token may expire earlier">≤ </span>}
      <Countdown until={expiresAt} /> {tokenExpiresAt !== undefined && <CapMark note="Expires with its token" />}
    </>
  );
}

function LeaseTree({ live, can }: { live: LiveLeases; can: Can }) {
  const own = useStore(tokenInfo)?.accessor;
  const [dialog, setDialog] = useState<{ action: "renew" | "revoke"; node: LeaseNode }>();
  const { search, setSearch, matches } = useSearch(
    live.rows,
    (lease) => `${lease.id} ${lease.owner} ${lease.ownerName}`,
  );
  const shown = matches ?? live.rows;
  const roots = useMemo(() => buildTree(shown), [shown]);
  const allows = (path: string, lease: Lease) => can(path, "update") && (lease.owner === own || can(path, "sudo"));
  const owner = ({ owner: accessor, ownerName }: Lease) => {
    const name = ownerName || <code>{accessor.slice(0, 8)}</code>;
    return accessor && (accessor === own || can(LOOKUP_PATH, "update")) ? (
      <a href={href("tokens", accessor)}>{name}</a>
    ) : (
      name
    );
  };
  const actions = (node: LeaseNode) => {
    const { lease } = node;
    const open = (action: "renew" | "revoke") => () => setDialog({ action, node });
    if (!lease) return <RevokeDirectory node={node} onClick={open("revoke")} />;
    if (lease.ending && lease.ending !== "Revoking") return null;
    return (
      <>
        <CopyButton text={lease.id} label="Copy lease ID" />
        {!lease.ending && lease.renewable !== false && allows(RENEW_PATH, lease) && (
          <Button variant="quiet" icon="refresh" label={`Renew ${node.name}`} onClick={open("renew")} />
        )}
        {allows(REVOKE_PATH, lease) && (
          <Button variant="quiet" icon="trash" label={`Revoke ${node.name}`} onClick={open("revoke")} />
        )}
      </>
    );
  };
  const columns: Column<LeaseNode>[] = [
    {
      title: "Lease",
      cell: ({ lease, name, path, count }) =>
        lease ? (
          <code title={path}>{name}</code>
        ) : (
          <span class="lease-directory" title={path}>
            <Icon name="folder" />
            {name} <small class="muted optional">{plural(count, "lease")}</small>
          </span>
        ),
    },
    { title: "Owner", width: "26%", optional: true, cell: ({ lease }) => lease && owner(lease) },
    {
      title: "Expires in",
      width: "112px",
      cell: ({ lease }) =>
        lease &&
        (lease.ending ? (
          <Badge tone={lease.ending === "Revoking" ? "warning" : "danger"}>{lease.ending}</Badge>
        ) : (
          <Expiry lease={lease} />
        )),
    },
    { title: "Actions", width: "98px", actions: true, cell: actions },
  ];
  const valid = (rows: readonly Lease[]) => rows.filter((lease) => !lease.ending).length;
  const unnamed = live.rows.filter((lease) => lease.unlisted && !lease.ending && !lease.ownerName).length;
  const close = () => setDialog(undefined);
  return (
    <>
      <ListToolbar
        noun="lease"
        searchLabel="Search paths, owners, accessors"
        search={search}
        onSearch={setSearch}
        total={valid(live.rows)}
        matches={matches && valid(matches)}
        list={live.list}
        watch={live.watch}
      />
      {live.isTooLongToPoll && (
        <Notice>
          {live.watch.status === "live"
            ? "A list of this size follows only lease events. Refresh it to see finished revocations and token renewals."
            : "A list of this size is not updated automatically. Refresh it to see changes."}
        </Notice>
      )}
      {matches && unnamed > 0 && (
        <Notice actions={<Button onClick={live.list.reload}>Refresh now</Button>}>
          Until the next refresh, {plural(unnamed, "new lease")} cannot match by the name of the owner.
        </Notice>
      )}
      {shown.some((lease) => lease.ending === "Revoking" && !lease.unlisted) && (
        <Notice tone="warning">
          A lease that is marked Revoking is no longer valid, but its credential still exists, and may work. The server
          retries until the external service has removed it.
        </Notice>
      )}
      <Tree
        label="Leases"
        roots={roots}
        childrenOf={(node) => node.children}
        nodeName={(node) => node.path}
        expandedLevels={shown.length <= SMALL_TREE ? Infinity : 1}
        rowKey={(node) => node.path}
        rowClass={({ lease }) => (lease?.ending && lease.ending !== "Revoking" ? "ended" : undefined)}
        columns={columns}
        empty={
          !live.list.complete ? (
            <Loading label="Searching" />
          ) : search ? (
            <Empty title="No lease matches" />
          ) : (
            <Empty icon="clock" title="No leases">
              <p>A lease appears here when an engine issues a credential, such as a database user.</p>
            </Empty>
          )
        }
      />
      {dialog?.action === "revoke" && <RevokeLeases node={dialog.node} onSettled={live.list.reload} onClose={close} />}
      {dialog?.action === "renew" && (
        <RenewDialog
          name="the lease"
          limitedBy="its token"
          renew={async (increment) => {
            const renewed = await leases.renewLease({ leaseId: dialog.node.path, increment });
            return { leaseDuration: renewed.leaseDuration, limit: renewed.tokenExpireTime };
          }}
          command={(increment) => cli("lease renew", { increment }, dialog.node.path)}
          onRenewed={live.list.reload}
          onClose={close}
        />
      )}
    </>
  );
}

export function Leases({ route }: { route: Route }) {
  const prefix = route.path.replace(/\/$/, "");
  const live = useLiveLeases(prefix);
  const can = useCan([RENEW_PATH, REVOKE_PATH, LOOKUP_PATH]);
  const [opening, setOpening] = useState(false);
  const operands = prefix ? [prefix] : [];
  return (
    <Page
      title={prefix ? `${prefix}/` : "Leases"}
      crumbs={prefix ? [["Leases", href("leases")]] : undefined}
      description={live.list.data && describeCoverage(live.list.data, prefix)}
      commands={[
        ["List the leases", cli("lease list", {}, ...operands)],
        ["Follow their changes", cli("lease watch", {}, ...operands)],
      ]}
      actions={
        <Button icon="folder" onClick={() => setOpening(true)}>
          Open a prefix
        </Button>
      }
    >
      {live.list.data?.descendantsOmitted && (
        <DescendantsNotice subject="leases" command={cli("lease list", { recursive: true }, ...operands)} />
      )}
      <Async state={live.list}>
        {({ truncated }) => (
          <>
            {truncated && (
              <Notice tone="warning">
                Only {plural(MAX_LEASES, "lease")} are shown and searched. To narrow the list, open a prefix.
              </Notice>
            )}
            <LeaseTree live={live} can={can} />
          </>
        )}
      </Async>
      {opening && <OpenPrefix initial={prefix} onClose={() => setOpening(false)} />}
    </Page>
  );
}
