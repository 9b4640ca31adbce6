// Adds people's names to the lists of entities and aliases.
import type { ComponentChildren } from "preact";
import { useMemo } from "preact/hooks";
import { read } from "../../api/http";
import { aliasNames, isIdentityId, kindOfPath, personName } from "../../api/identities";
import { IdentityLink, useIdentityNames, useLoadedNames } from "../../components/identities";
import type { Column } from "../../components/table";
import { useLoad, useRowLoad } from "../../lib/hooks";
import type { Collection } from "./catalog";
import type { Details } from "./details";
import type { Data } from "./edits";
import { label, plainText } from "./field-values";

interface CellProps {
  known?: Data;
  /** Reads the row, if no other request will provide it. */
  load?: () => Promise<Data>;
  render: (row?: Data) => ComponentChildren;
}

function LazyCell({ known, load, render }: CellProps) {
  const loaded = useRowLoad(async () => load?.(), [load !== undefined]);
  return <>{render(known ?? loaded)}</>;
}

/** Returns an entity's name or, if a login generated that, its aliases. */
function entityTitle(name: string, row?: Data): string {
  const person = personName({ ...row, name });

  return person.startsWith(name) ? name : person;
}

interface IdentityRows {
  /** Renders the name of a row whose key is an ID. */
  title?: (key: string) => ComponentChildren;
  column?: Column<string>;
  /** Renders a cell from a row, which is read when it is in view. */
  cell?: (key: string, render: CellProps["render"]) => ComponentChildren;
  rowOf?: (key: string) => Data | undefined;
  /** Returns further text that a search covers. */
  searchText?: (key: string) => string | undefined;
  /** Changes when `searchText` does. */
  revision?: unknown;
  /** Whether a search covers the aliases of every entity. */
  allAliases?: boolean;
  /** The number of aliases whose entity or group has no known name yet. */
  unnamed?: number;
}

export function useIdentityRows({ item, people }: Collection, details: Details, searching: boolean): IdentityRows {
  const names = useIdentityNames()[kindOfPath(item) ?? "entity"];
  const listed = useLoad(async () => people === "entities" && names.loadListed(), []);
  const byName = useMemo(
    () => new Map(Array.from(names.known.values(), (each) => [each.name, { ...each }])),
    [listed.data],
  );

  const searchedRows = people === "aliases" && searching ? Object.values(details.byName ?? {}) : [];
  const owners = useLoadedNames(names, searchedRows.map((row) => row?.canonical_id).filter(isIdentityId));

  const rowOf = (key: string): Data | undefined => details.byName?.[key] ?? byName.get(key);
  const pending = details.expected || (listed.data === undefined && !listed.error);

  // The cells of a row share one read.
  const reads = useMemo(() => new Map<string, Promise<Data>>(), []);
  function readRow(key: string): Promise<Data> {
    const row = reads.get(key) ?? read(`identity/${item.replace("*", () => key)}`);
    reads.set(key, row);
    row.catch(() => reads.delete(key));

    return row;
  }

  const cell = (key: string, render: CellProps["render"]) => (
    <LazyCell
      key={key}
      known={rowOf(key)}
      load={pending || rowOf(key) ? undefined : () => readRow(key)}
      render={render}
    />
  );

  if (!people) return {};

  if (people === "entities")
    return {
      title: (key) => cell(key, (row) => entityTitle(key, row)),
      cell,
      rowOf,
      column: { title: "Aliases", cell: (key) => cell(key, aliasNames) },
      searchText: (key) => aliasNames(rowOf(key)),
      revision: byName,
      allAliases: listed.data,
    };

  const owner = (row?: Data) => isIdentityId(row?.canonical_id) && <IdentityLink id={row.canonical_id} names={names} />;
  return {
    title: (key) => cell(key, (row) => plainText(row?.name ?? key)),
    column: { title: label(names.kind), cell: (key) => cell(key, owner) },
    searchText: (key) => names.known.get(plainText(rowOf(key)?.canonical_id))?.name,
    revision: names.known.size,
    unnamed: owners.missing,
  };
}
