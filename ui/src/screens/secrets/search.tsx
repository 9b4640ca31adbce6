// Searches the names of secrets at any depth.
import { useMemo } from "preact/hooks";
import { Icon } from "../../components/icon";
import { Async, Empty, Notice } from "../../components/states";
import { Table } from "../../components/table";
import { matcher, plural } from "../../lib/format";
import { useLoad } from "../../lib/hooks";
import type { KvPath } from "./kv";
import { findSecrets, type Grant } from "./reach";

export function PathLink({ path, text }: { path: KvPath; text: string }) {
  return <a class="name" href={path.href()} title={path.full}><Icon name={path.isFolder ? "folder" : "key"} />{text}</a>;
}

export function SkippedNotice({ count }: { count: number }) {
  return count > 0 ? <Notice>{plural(count, "folder")} could not be listed, so secrets may be missing here.</Notice> : null;
}

export function SearchResults({ roots, grants, search, base = "" }: { roots: KvPath[]; grants: Grant[]; search: string; base?: string }) {
  const found = useLoad((signal) => findSecrets(roots, grants, signal), []);
  const rows = useMemo(() => {
    const matches = matcher(search);
    return found.data?.paths.filter((path) => matches(path.full.slice(base.length))) ?? [];
  }, [found.data, search]);
  return (
    <Async state={found}>
      {({ paths, skipped }) => (
        <>
          <SkippedNotice count={skipped} />
          <Table
            label="Search results"
            rows={rows}
            rowKey={(path) => path.full}
            columns={[{ title: `${rows.length.toLocaleString("en-US")} of ${plural(paths.length, "secret")}`, cell: (path) => <PathLink path={path} text={path.full.slice(base.length)} /> }]}
            empty={<Empty title="No secret has a matching name"><p>The search covers {plural(paths.length, "name")}. It does not read values.</p></Empty>}
          />
        </>
      )}
    </Async>
  );
}
