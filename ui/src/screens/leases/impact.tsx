import { useMemo } from "preact/hooks";
import { Table } from "../../components/table";
import { compareText, plural } from "../../lib/format";

/** How many objects a revocation covers. The count is not `exact` if the caller cannot list all of them. */
export function Count({ count, noun, exact }: { count: number; noun: string; exact: boolean }) {
  if (exact) return <strong>{plural(count, noun)}</strong>;

  return <strong>{count > 0 ? `at least ${plural(count, noun)}` : `an unknown number of ${noun}s`}</strong>;
}

/** Summarizes what a revocation covers: each distinct name and how often it occurs, most frequent first. */
export function Impact({ title, names }: { title: string; names: readonly string[] }) {
  const rows = useMemo(() => {
    const counts = new Map<string, number>();
    for (const name of names) counts.set(name, (counts.get(name) ?? 0) + 1);
    return [...counts].sort((left, right) => right[1] - left[1] || compareText(left[0], right[0]));
  }, [names]);
  if (rows.length === 0) return null;
  return (
    <div class="impact">
      <Table
        label={title}
        rows={rows}
        rowKey={([name]) => name}
        columns={[
          { title, cell: ([name]) => <span title={name}>{name}</span> },
          {
            title: "Count",
            width: "76px",
            cell: ([, count]) => <span class="numeric">{count.toLocaleString("en-US")}</span>,
          },
        ]}
      />
    </div>
  );
}
