// Shows entities, groups and aliases by name. Only the names that are shown or searched are loaded.
import { useMemo, useState } from "preact/hooks";
import { type Alias, FEW_IDENTITIES, type IdentityKind, IdentityNames } from "../api/identities";
import { matcher, plural } from "../lib/format";
import { useLoad, useRowLoad } from "../lib/hooks";
import { href } from "../lib/router";
import { SearchBox } from "./controls";
import { Empty, Loading, Notice } from "./states";
import { Table } from "./table";
import { CopyButton } from "./values";

const TABS = { entity: "entities", group: "groups" };

export type IdentityCaches = Record<IdentityKind, IdentityNames>;

/** Returns caches of names that last as long as the view. */
export function useIdentityNames(): IdentityCaches {
  return useMemo(() => ({ entity: new IdentityNames("entity"), group: new IdentityNames("group") }), []);
}

/** Loads the names of `ids`. Returns whether it is still loading, and how many IDs have no known name. */
export function useLoadedNames(names: IdentityNames, ids: readonly string[]): { loading: boolean; missing: number } {
  const state = useLoad((signal) => names.load(ids, signal).then(() => true), [names, ids.join()]);

  return {
    loading: ids.length > 0 && !state.data && !state.error,
    missing: ids.filter((id) => !names.known.has(id)).length,
  };
}

/** The name of an entity or a group, as a link if the token may open it, or else its ID. */
export function IdentityLink({ id, names, short }: { id: string; names: IdentityNames; short?: boolean }) {
  const mayOpen = useRowLoad((signal) => names.load([id], signal).then(() => names.may("read", "name")), [id, names]);
  const identity = names.known.get(id);

  if (!identity)
    return (
      <code class="muted" title={id}>
        {short ? id.slice(0, 8) : id}
      </code>
    );
  if (mayOpen === false) return <span title={id}>{names.nameOf(id)}</span>;

  return (
    <a href={href("identity", "", { tab: TABS[names.kind], item: identity.name })} title={id}>
      {names.nameOf(id)}
    </a>
  );
}

/** Lists entities or groups. A long list has a filter, and loads only its visible rows until that is used. */
export function IdentityList({ label, ids, names }: { label: string; ids: readonly string[]; names: IdentityNames }) {
  const [search, setSearch] = useState("");
  const isShort = ids.length <= FEW_IDENTITIES;
  const { loading, missing } = useLoadedNames(names, isShort || search !== "" ? ids : []);

  const link = (id: string) => <IdentityLink id={id} names={names} />;
  const copy = (id: string) => <CopyButton text={id} label={`Copy the ID of ${names.nameOf(id) ?? id}`} />;
  const unread = !loading && missing > 0 && `${plural(missing, "name")} could not be read.`;

  if (isShort)
    return (
      <>
        {ids.map((id) => (
          <div key={id} class="row">
            {link(id)}
            {copy(id)}
          </div>
        ))}
        {unread && <div class="hint">{unread}</div>}
      </>
    );

  const isMatch = matcher(search);
  return (
    <div class="stack">
      <div class="row spread">
        <SearchBox label={`Filter ${label}`} value={search} onInput={setSearch} />
        <span class="muted">{plural(ids.length, names.kind, TABS[names.kind])}</span>
      </div>
      {loading && <Notice>Still reading names, so more may match.</Notice>}
      {unread && <Notice tone="warning">{unread} Those entries can match only by ID.</Notice>}
      <Table
        label={label}
        rows={ids.filter((id) => isMatch(`${id} ${names.nameOf(id) ?? ""}`))}
        rowKey={(id) => id}
        columns={[
          { title: "Name", cell: link },
          { title: "Actions", actions: true, width: "56px", cell: copy },
        ]}
        empty={loading ? <Loading label="Searching" /> : <Empty title="Nothing matches" />}
      />
    </div>
  );
}

export function AliasLink({ alias, kind }: { alias: Alias; kind: IdentityKind }) {
  return (
    <>
      <a href={href("identity", "", { tab: `${kind}-aliases`, item: alias.id })}>{alias.name}</a>{" "}
      <span class="muted">{alias.mount_path}</span>
    </>
  );
}
