// A folder's page: its actions, its search and its entries.
import { ANY, useReach } from "../../api/rules";
import { Button, SearchBox } from "../../components/controls";
import { OpenByName } from "../../components/open-by-name";
import { Page } from "../../components/page";
import { Async, LiveBadge } from "../../components/states";
import { cli } from "../../lib/command";
import { plural } from "../../lib/format";
import { href } from "../../lib/router";
import { useEntries } from "./folder-entries";
import { FolderTable } from "./folder-table";
import type { KvPath } from "./kv";
import type { Grant } from "./reach";
import { useNameSearch } from "./search";

export function Folder({ path, grants }: { path: KvPath; grants: Grant[] }) {
  const entries = useEntries(path, grants);
  const { search, setSearch, results, error } = useNameSearch([path], grants, path.full, entries);
  const { listing, watch } = entries;
  const anySecret = path.child(ANY).api("data");
  const mayCreate = useReach([anySecret])(anySecret, "create");
  const create = mayCreate && (
    <Button variant="primary" icon="plus" href={path.href({ new: 1 })}>
      New secret
    </Button>
  );
  return (
    <Page
      title={path.title}
      crumbs={path.crumbs()}
      badges={path.watchable && <LiveBadge watch={watch} error={error ?? listing.error} />}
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
        {listing.data && !search && <span class="muted">{plural(entries.count, "entry", "entries")}</span>}
      </div>
      {results ?? (
        <Async state={listing}>
          {({ names, denied }) => (
            <>
              {(!denied || names.length > 0) && (
                <FolderTable path={path} names={names} entries={entries} mayCreate={mayCreate} />
              )}
              {denied && <OpenByName what="this folder" link={(name) => path.child(name).href()} />}
            </>
          )}
        </Async>
      )}
    </Page>
  );
}
