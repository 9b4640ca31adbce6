import { useEffect, useMemo, useState } from "preact/hooks";
import { matcher } from "./format";
import { setQuery, useRoute } from "./router";

/** Filters rows by a search text. The text enters the URL only if it matches a row, so a pasted token never does. */
export function useSearch<Row>(rows: readonly Row[], textOf: (row: Row, search: string) => string) {
  const [search, setSearch] = useState(useRoute().query.get("search") ?? "");
  const matches = useMemo(() => {
    const isMatch = matcher(search);
    return search.trim() === "" ? undefined : rows.filter((row) => isMatch(textOf(row, search)));
  }, [rows, search]);
  const found = matches?.length !== 0;
  useEffect(() => void (found && setQuery({ search })), [search, found]);
  return { search, setSearch, matches };
}
