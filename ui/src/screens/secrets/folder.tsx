// A folder's entries, kept current by a watch.
import { timestampMs } from "@bufbuild/protobuf/wkt";
import { useMemo, useState } from "preact/hooks";
import { list } from "../../api/http";
import { ANY, useReach } from "../../api/rules";
import { Badge, Button, SearchBox } from "../../components/controls";
import { OpenByName } from "../../components/open-by-name";
import { Page } from "../../components/page";
import { Async, Empty, LiveBadge } from "../../components/states";
import { Table } from "../../components/table";
import { Time } from "../../components/values";
import { type KvEvent, KvOperation } from "../../gen/tenure/v1/kv_watch_pb";
import { cli } from "../../lib/command";
import { compareText, plural } from "../../lib/format";
import { useLoad, useThrottled } from "../../lib/hooks";
import { href } from "../../lib/router";
import type { KvPath, Metadata } from "./kv";
import { firstSegment, type Grant, listReachable } from "./reach";
import { PathLink, useNameSearch } from "./search";
import { type Batch, MAX_STATE_EVENTS, useKvWatch } from "./watch";

/** Larger folders are shown without update times, which cost a metadata read per secret. */
const MAX_DETAILED_ENTRIES = 1000;
const RELOAD_INTERVAL_MILLISECONDS = 1000;

/** What the watch has reported about an entry. */
interface Status {
  version?: number;
  deleted?: boolean;
  changedAt?: number;
}

function applyEvent(status: Status | undefined, event: KvEvent, direct: boolean): Status {
  const changedAt = event.time ? timestampMs(event.time) : undefined;
  if (!direct || !event.latest) return { ...status, changedAt: changedAt ?? status?.changedAt };
  const deleted = event.deleted || event.operation === KvOperation.DELETE || event.operation === KvOperation.DESTROY;
  return { version: Number(event.version), deleted, changedAt };
}

export function Folder({ path, grants }: { path: KvPath; grants: Grant[] }) {
  const { search, setSearch, results } = useNameSearch([path], grants, path.full);
  const anySecret = path.child(ANY).api("data");
  const can = useReach([anySecret, path.api("detailed-metadata")]);
  const listing = useLoad(async (signal) => {
    const { names, denied } = await listReachable(path, grants, signal);
    return {
      denied,
      names: names.sort((a, b) => Number(b.endsWith("/")) - Number(a.endsWith("/")) || compareText(a, b)),
    };
  }, []);
  const known = useMemo(() => new Set(listing.data?.names), [listing.data]);
  const detailed =
    path.versioned &&
    can(path.api("detailed-metadata"), "list") &&
    known.size > 0 &&
    known.size <= MAX_DETAILED_ENTRIES;
  const details = useLoad(
    async (signal) =>
      detailed ? (await list<Metadata>(path.api("detailed-metadata"), { signal })).key_info : undefined,
    [detailed],
  );

  const [statuses, setStatuses] = useState<ReadonlyMap<string, Status>>(new Map());
  const reload = useThrottled(listing.reload, RELOAD_INTERVAL_MILLISECONDS);
  const watch = useKvWatch(path, listing.data?.denied === false, ({ events, stateComplete }: Batch) => {
    if (events.length === 0 && !stateComplete) return;
    const entry = (event: KvEvent) => firstSegment(event.path.slice(path.name.length));
    if (stateComplete || events.some((event) => event.operation === KvOperation.REMOVE || !known.has(entry(event))))
      reload();
    setStatuses((previous) => {
      const next = new Map(stateComplete ? [] : previous);
      for (const event of events)
        next.set(entry(event), applyEvent(next.get(entry(event)), event, !entry(event).endsWith("/")));
      return next;
    });
  });

  const versionOf = (name: string) => statuses.get(name)?.version ?? details.data?.[name]?.current_version;
  const updatedAt = (name: string) => statuses.get(name)?.changedAt ?? details.data?.[name]?.updated_time;
  const create = can(anySecret, "create") && (
    <Button variant="primary" icon="plus" href={path.href({ new: 1 })}>
      New secret
    </Button>
  );
  const table = (names: string[]) => (
    <Table
      label="Secrets"
      rows={names}
      rowKey={(name) => name}
      rowClass={(name) => (Date.now() - (statuses.get(name)?.changedAt ?? 0) < 3000 ? "changed" : undefined)}
      columns={[
        { title: "Name", cell: (name) => <PathLink path={path.child(name)} text={name} /> },
        path.versioned &&
          known.size <= MAX_STATE_EVENTS && {
            title: "Version",
            width: "130px",
            cell: (name) => (
              <span class="numeric muted">
                {versionOf(name) || ""} {statuses.get(name)?.deleted && <Badge tone="warning">Deleted</Badge>}
              </span>
            ),
          },
        detailed && {
          title: "Updated",
          width: "130px",
          optional: true,
          cell: (name) =>
            updatedAt(name) && (
              <span class="muted">
                <Time value={updatedAt(name) ?? ""} />
              </span>
            ),
        },
      ]}
      empty={
        <Empty icon="folder" title="This folder has no secrets">
          {create && <p>A name with slashes creates its folders too.</p>}
        </Empty>
      }
    />
  );
  return (
    <Page
      title={path.title}
      crumbs={path.crumbs()}
      badges={path.watchable && <LiveBadge watch={watch} />}
      commands={[
        ["List this folder", cli("kv list", {}, path.full)],
        path.watchable && ["List it recursively", cli("kv scan", {}, path.full)],
        path.watchable && ["Watch it", cli("kv watch", { prefix: true }, path.full)],
      ]}
      actions={
        <>
          <Button icon="compare" href={href("compare", "", { left: path.full })}>
            Compare
          </Button>
          {create}
        </>
      }
    >
      <div class="row spread">
        <SearchBox label="Search names at any depth" value={search} onInput={setSearch} />
        {listing.data && !search && <span class="muted">{plural(known.size, "entry", "entries")}</span>}
      </div>
      {results ?? (
        <Async state={listing}>
          {({ names, denied }) => (
            <>
              {(!denied || names.length > 0) && table(names)}
              {denied && <OpenByName what="this folder" link={(name) => path.child(name).href()} />}
            </>
          )}
        </Async>
      )}
    </Page>
  );
}
