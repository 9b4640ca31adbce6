// Searches the names of secrets at any depth.
import { useEffect, useMemo, useState } from "preact/hooks";
import { loadCan } from "../../api/capabilities";
import { Badge } from "../../components/controls";
import { Icon } from "../../components/icon";
import { Async, Empty, Notice } from "../../components/states";
import { Table } from "../../components/table";
import { compareText, plural } from "../../lib/format";
import { useLoad, useRowLoad, useThrottled } from "../../lib/hooks";
import { useSearch } from "../../lib/search";
import type { Entries } from "./folder-entries";
import { isReadable, type KvPath, readMetadata } from "./kv";
import { findSecrets, type Grant } from "./reach";

const RELOAD_INTERVAL_MILLISECONDS = 2000;

export function PathLink({ path, text }: { path: KvPath; text: string }) {
  return (
    <a class="name" href={path.href()} title={path.full}>
      <Icon name={path.isFolder ? "folder" : "key"} />
      {text}
    </a>
  );
}

export function SkippedNotice({ count }: { count: number }) {
  return count > 0 ? (
    <Notice>{plural(count, "folder")} could not be listed, so secrets may be missing here.</Notice>
  ) : null;
}

async function readIsDeleted(path: KvPath, signal: AbortSignal): Promise<boolean> {
  if (!path.versioned || !(await loadCan([path.api("metadata")]))(path.api("metadata"), "read")) return false;
  const { versions, current_version } = await readMetadata(path, signal);
  const latest = versions[current_version];

  return latest !== undefined && !isReadable(latest);
}

/** Marks a deleted secret. Unless a watch has `reported` its state, this reads its metadata. */
function DeletedBadge({ path, reported }: { path: KvPath; reported?: boolean }) {
  const isDeleted = useRowLoad(async (signal) => reported === undefined && readIsDeleted(path, signal), [reported]);

  return (reported ?? isDeleted) ? <Badge tone="warning">Deleted</Badge> : null;
}

/** Returns the text to search: the name below `base`, or a full path if the search looks like one. */
function searchedText(path: KvPath, search: string, base: string): string {
  if (search.includes(`${path.mount.path}data/`)) return `/${path.full} /v1/${path.api("data")}`;

  return search.includes("/") ? `/${path.full}` : path.full.slice(base.length);
}

/** Returns the sorted `paths` with the secrets that a watch has since reported as added to or removed from `folder`. */
function applyChanges(paths: KvPath[], folder: KvPath, existence: ReadonlyMap<string, boolean>): KvPath[] {
  const byName = new Map(paths.map((path) => [path.name.slice(folder.name.length), path]));

  for (const [name, exists] of existence) {
    if (exists) byName.set(name, folder.child(name));
    else byName.delete(name);
  }

  return [...byName.values()].sort((a, b) => compareText(a.full, b.full));
}

/**
 * Returns the state of a search box, and its results unless it is empty. Names are shown without `base`. With that
 * folder's `entries`, the results follow its watch.
 */
export function useNameSearch(roots: KvPath[], grants: Grant[], base = "", entries?: Entries) {
  const [searching, setSearching] = useState(false);
  const found = useLoad(async (signal) => (searching ? findSecrets(roots, grants, signal) : undefined), [searching]);
  const paths = useMemo(() => {
    const [folder] = roots;
    if (!found.data) return [];

    return entries && folder ? applyChanges(found.data.paths, folder, entries.existence) : found.data.paths;
  }, [found.data, entries?.existence]);
  const { search, setSearch, matches: rows } = useSearch(paths, (path, text) => searchedText(path, text, base));
  const reload = useThrottled(found.reload, RELOAD_INTERVAL_MILLISECONDS);
  useEffect(() => void (searching && reload()), [entries?.watchStarts]);
  if (searching !== (rows !== undefined)) setSearching(!searching);
  const results = rows && (
    <Async state={{ ...found, data: found.data }}>
      {({ skipped }) => (
        <>
          <SkippedNotice count={skipped} />
          <Table
            label="Search results"
            rows={rows}
            rowKey={(path) => path.full}
            columns={[
              {
                title: `${rows.length.toLocaleString("en-US")} of ${plural(paths.length, "secret")}`,
                cell: (path) => <PathLink path={path} text={path.full.slice(base.length)} />,
              },
              {
                title: "State",
                width: "110px",
                cell: (path) => (
                  <DeletedBadge path={path} reported={entries?.statuses.get(path.full.slice(base.length))?.deleted} />
                ),
              },
            ]}
            empty={
              <Empty title="No secret has a matching name">
                <p>The search covers {plural(paths.length, "name")}. It does not read values.</p>
              </Empty>
            }
          />
        </>
      )}
    </Async>
  );
  return { search, setSearch, results, error: found.error };
}
