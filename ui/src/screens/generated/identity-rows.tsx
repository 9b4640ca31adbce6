// Adds people's names to the lists of entities and aliases.
import type { ComponentChildren } from "preact";
import { useMemo } from "preact/hooks";
import { read } from "../../api/http";
import { aliasNames, isIdentityId, kindOfPath } from "../../api/identities";
import { IdentityLink, useIdentityNames, useLoadedNames } from "../../components/identities";
import type { Column } from "../../components/table";
import { useLoad, useRowLoad } from "../../lib/hooks";
import type { Collection } from "./catalog";
import type { Details } from "./details";
import type { Data } from "./edits";
import { label, plainText } from "./field-values";

interface CellProps {
  known?: Data;
  /** Where to read the row, if no other request will provide it. */
  path?: string;
  render: (row?: Data) => ComponentChildren;
}

function LazyCell({ known, path, render }: CellProps) {
  const loaded = useRowLoad(async (signal) => (path ? read(path, { signal }) : undefined), [path]);
  return <>{render(known ?? loaded)}</>;
}

interface IdentityRows {
  /** Renders the name of a row whose key is an ID. */
  title?: (key: string) => ComponentChildren;
  column?: Column<string>;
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
  const cell = (key: string, render: CellProps["render"]) => (
    <LazyCell
      known={rowOf(key)}
      path={pending || rowOf(key) ? undefined : `identity/${item.replace("*", () => key)}`}
      render={render}
    />
  );

  if (!people) return {};

  if (people === "entities")
    return {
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
