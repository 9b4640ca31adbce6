// Searches the names of secrets at any depth.
import { useState } from "preact/hooks";
import { Icon } from "../../components/icon";
import { Async, Empty, Notice } from "../../components/states";
import { Table } from "../../components/table";
import { plural } from "../../lib/format";
import { useLoad } from "../../lib/hooks";
import { useSearch } from "../../lib/search";
import type { KvPath } from "./kv";
import { findSecrets, type Grant } from "./reach";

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

/** Returns the state of a search box, and its results unless it is empty. Names are shown without `base`. */
export function useNameSearch(roots: KvPath[], grants: Grant[], base = "") {
  const [searching, setSearching] = useState(false);
  const found = useLoad(async (signal) => (searching ? findSecrets(roots, grants, signal) : undefined), [searching]);
  const {
    search,
    setSearch,
    matches: rows,
  } = useSearch(found.data?.paths ?? [], (path) => path.full.slice(base.length));
  if (searching !== (rows !== undefined)) setSearching(!searching);
  const results = rows && (
    <Async state={{ ...found, data: found.data }}>
      {({ paths, skipped }) => (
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
  return { search, setSearch, results };
}
