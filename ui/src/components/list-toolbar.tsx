import type { WatchState } from "../api/grpc";
import { plural } from "../lib/format";
import type { Progressive } from "../lib/progressive";
import { Button, SearchBox } from "./controls";
import { LiveBadge } from "./states";

interface ListToolbarProps {
  noun: string;
  searchLabel: string;
  search: string;
  onSearch: (value: string) => void;
  total: number;
  /** The number of rows that match, during a search. */
  matches?: number;
  list: Progressive<unknown>;
  watch: WatchState;
}

/** The search box, row count and status above a live list. */
export function ListToolbar({ noun, searchLabel, search, onSearch, total, matches, list, watch }: ListToolbarProps) {
  return (
    <div class="row spread">
      <SearchBox label={searchLabel} value={search} onInput={onSearch} />
      <div class="row">
        {!list.complete && <span class="spinner" />}
        <span class="muted numeric">
          {matches !== undefined && `${matches.toLocaleString("en-US")} of `}
          {plural(total, noun)}
          {!list.complete && " so far"}
        </span>
        <LiveBadge watch={watch} error={list.error} />
        <Button variant="quiet" icon="refresh" label="Refresh" onClick={list.reload} />
      </div>
    </div>
  );
}
