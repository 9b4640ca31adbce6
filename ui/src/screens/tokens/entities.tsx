// Resolves the names of entities. Each costs an audited read, so only those that are shown or searched are loaded.
import { useMemo } from "preact/hooks";
import { orElse } from "../../api/errors";
import { read } from "../../api/http";
import { ANY, useReach } from "../../api/rules";
import { mapLimited, sleep } from "../../lib/async";
import { useLoad } from "../../lib/hooks";
import { href } from "../../lib/router";

const MAX_SEARCHED_ENTITIES = 2000;
/** A row that is scrolled past in this time causes no read. */
const SETTLE_MILLISECONDS = 150;

export interface EntityNames {
  known: ReadonlyMap<string, string | undefined>;
  load: (id: string, signal: AbortSignal) => Promise<string | undefined>;
}

/** Returns a cache of names that lasts as long as the view. */
export function useEntityNames(): EntityNames {
  const path = `identity/entity/id/${ANY}`;
  const mayRead = useReach([path])(path, "read");
  return useMemo(() => {
    const known = new Map<string, string | undefined>();
    const requests = new Map<string, Promise<string | undefined>>();
    const fetchName = async (id: string) => {
      const entity = await orElse(read<{ name: string }>(`identity/entity/id/${id}`), undefined, "denied", "not-found");
      known.set(id, entity?.name);
      return entity?.name;
    };
    const load = async (id: string, signal: AbortSignal) => {
      if (!mayRead || signal.aborted) return undefined;
      const request = requests.get(id) ?? fetchName(id);
      requests.set(id, request);
      request.catch(() => requests.delete(id));
      return request;
    };
    return { known, load };
  }, [mayRead]);
}

/** Loads the names for a search. Returns whether it is still loading, and how many entities have no known name. */
export function useSearchedNames(
  names: EntityNames,
  ids: readonly string[],
  searching: boolean,
): { loading: boolean; missing: number } {
  const wanted = searching ? ids.slice(0, MAX_SEARCHED_ENTITIES) : [];
  const state = useLoad((signal) => mapLimited(wanted, 4, (id) => names.load(id, signal)), [names, wanted.join()]);
  return {
    loading: wanted.length > 0 && !state.data && !state.error,
    missing: ids.filter((id) => names.known.get(id) === undefined).length,
  };
}

/** An entity's name as a link, or else its ID. */
export function Entity({ id, names, short }: { id: string; names: EntityNames; short?: boolean }) {
  const loaded = useLoad(
    (signal) => sleep(SETTLE_MILLISECONDS, signal).then(() => names.load(id, signal)),
    [id, names],
  ).data;
  const name = loaded ?? names.known.get(id);
  if (name === undefined)
    return (
      <code class="muted" title={id}>
        {short ? id.slice(0, 8) : id}
      </code>
    );
  return (
    <a href={href("identity", "", { tab: "entities", item: name })} title={id}>
      {name}
    </a>
  );
}
