// Loads the columns of a collection's rows, and knows which rows it has not covered.
import { useMemo } from "preact/hooks";
import { orElse } from "../../api/errors";
import { type Listing, read } from "../../api/http";
import { mapLimited } from "../../lib/async";
import { useLoad } from "../../lib/hooks";
import { withCertificateFacts } from "./certificate";
import type { Data } from "./edits";

/** Unless a list includes them, columns cost one audited read per row. Longer lists get them only for a search. */
const MAX_DETAILED_ROWS = 50;
const MAX_SEARCHED_ROWS = 2000;

export interface Details {
  /** Undefined while only the names are known. */
  byName?: Record<string, Data | undefined>;
  loading: boolean;
  /** Whether the rows have columns, now or when they have loaded. */
  expected: boolean;
  /** The number of rows of which only the name is known. */
  missing: number;
}

export function useDetails(
  listing: Listing | null | undefined,
  columns: string[],
  pathOf: (name: string) => string,
  searching: boolean,
): Details {
  const { keys = [], key_info: included } = listing ?? {};
  const complete =
    columns.length === 0 ||
    (included !== undefined && columns.every((name) => Object.values(included).some((info) => name in info)));
  const reads = !complete && (searching || keys.length <= MAX_DETAILED_ROWS);
  const loaded = useLoad(
    async (signal) => {
      if (!reads) return undefined;

      const readItem = async (name: string) => {
        const item = await orElse(read(pathOf(name), { signal }), undefined, "denied", "not-found");
        return item ? { ...included?.[name], ...withCertificateFacts(item) } : undefined;
      };
      return Object.fromEntries(
        await mapLimited(keys.slice(0, MAX_SEARCHED_ROWS), 4, async (name) => [name, await readItem(name)] as const),
      );
    },
    [listing, reads],
  );
  const byName = useMemo(() => {
    const rows = Object.entries(loaded.data ?? {}).filter(([, row]) => row);
    return (included ?? loaded.data) && { ...included, ...Object.fromEntries(rows) };
  }, [included, loaded.data]);

  if (complete) return { byName: included, loading: false, expected: true, missing: 0 };
  return {
    byName,
    loading: reads && !loaded.data && !loaded.error,
    expected: reads || included !== undefined,
    missing: keys.filter((name) => !loaded.data?.[name]).length,
  };
}
