// A table and a tree that render only the visible rows, so that long lists stay fast.
import type { ComponentChildren } from "preact";
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { Icon } from "./icon";

/** Must match --row-height in the style sheet. */
const ROW_PIXELS = 36;
const OVERSCAN_ROWS = 12;
const INDENT_PIXELS = 18;
const MAX_INDENT_LEVELS = 12;

export interface Column<Row> {
  title: string;
  cell: (row: Row) => ComponentChildren;
  /** A CSS width. Columns without one share the remaining space. */
  width?: string;
  /** Hides the column at a phone's width. */
  optional?: boolean;
  /** Right-aligns the cells and hides the title, for row actions. */
  actions?: boolean;
}

interface TableProps<Row> {
  label: string;
  rows: readonly Row[];
  /** Entries that are false are left out. */
  columns: readonly (Column<Row> | false)[];
  rowKey: (row: Row) => string;
  /** "selected", "changed" and "ended" have styles. */
  rowClass?: (row: Row) => string | undefined;
  /** Replaces the table if there are no rows. */
  empty?: ComponentChildren;
}

/** Rows have one line. The arrow keys, Page Up, Page Down, Home and End move between them. */
export function Table<Row>({ label, rows, columns: declared, rowKey, rowClass, empty }: TableProps<Row>) {
  const scroller = useRef<HTMLDivElement>(null);
  const [topRow, setTopRow] = useState(0);
  const [focus, setFocus] = useState<{ row: number }>();
  useLayoutEffect(() => {
    const row = focus && scroller.current?.querySelector(`tr[aria-rowindex="${focus.row + 2}"]`);
    row?.querySelector<HTMLElement>("a, button")?.focus();
  }, [focus]);
  if (rows.length === 0 && empty) return <div class="table">{empty}</div>;

  const columns = declared.filter((column) => column !== false);
  const pageRows = Math.ceil(Math.max(innerHeight, screen.height) / ROW_PIXELS);
  const first = Math.max(0, Math.min(topRow, rows.length - pageRows) - OVERSCAN_ROWS);
  const last = Math.min(rows.length, first + pageRows + 2 * OVERSCAN_ROWS);
  const onKeyDown = (event: KeyboardEvent) => {
    const current = Number((event.target as Element).closest("tr")?.getAttribute("aria-rowindex") ?? 1) - 2;
    const steps: Record<string, number> = {
      ArrowDown: 1,
      ArrowUp: -1,
      PageDown: 15,
      PageUp: -15,
      Home: -Infinity,
      End: Infinity,
    };
    const step = steps[event.key];
    if (step === undefined) return;
    event.preventDefault();
    const row = Math.max(0, Math.min(rows.length - 1, current + step));
    if (row < first || row >= last) setTopRow(row);
    setFocus({ row });
  };
  const cellClass = (column: Column<Row>) => `${column.optional ? "optional" : ""} ${column.actions ? "actions" : ""}`;
  const spacer = (key: string, count: number) =>
    count > 0 && <tr key={key} aria-hidden="true" style={{ height: `${count * ROW_PIXELS}px` }} />;
  return (
    <div
      class="table"
      ref={scroller}
      role="group"
      aria-label={label}
      tabIndex={0}
      onKeyDown={onKeyDown}
      onScroll={(event) => setTopRow(Math.floor(event.currentTarget.scrollTop / ROW_PIXELS))}
    >
      <table aria-label={label} aria-rowcount={rows.length + 1}>
        <thead>
          <tr aria-rowindex={1}>
            {columns.map((column) => (
              <th key={column.title} scope="col" class={cellClass(column)} style={{ width: column.width }}>
                <span class={column.actions ? "visually-hidden" : ""}>{column.title}</span>
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {spacer("above", first)}
          {rows.slice(first, last).map((row, index) => (
            <tr key={`row ${rowKey(row)}`} aria-rowindex={first + index + 2} class={rowClass?.(row)}>
              {columns.map((column) => (
                <td key={column.title} class={cellClass(column)}>
                  {column.cell(row)}
                </td>
              ))}
            </tr>
          ))}
          {spacer("below", rows.length - last)}
        </tbody>
      </table>
    </div>
  );
}

interface TreeProps<Node> extends Omit<TableProps<Node>, "rows"> {
  roots: readonly Node[];
  /** The rows are computed again when `roots` changes identity. */
  childrenOf: (node: Node) => readonly Node[];
  /** Names a node in the label of its expand button. */
  nodeName: (node: Node) => string;
  /** How many levels start expanded. */
  expandedLevels?: number;
}

/** A table whose first column is indented, with buttons that expand and collapse nodes. */
export function Tree<Node>({
  roots,
  childrenOf,
  nodeName,
  expandedLevels = 1,
  columns,
  rowKey,
  rowClass,
  ...table
}: TreeProps<Node>) {
  const [toggled, setToggled] = useState<ReadonlyMap<string, boolean>>(new Map());
  const rows = useMemo(() => {
    const flat = [];
    const pending = roots.map((node) => ({ node, depth: 0 })).reverse();
    for (let next; (next = pending.pop());) {
      const children = childrenOf(next.node);
      const expanded =
        children.length === 0 ? undefined : (toggled.get(rowKey(next.node)) ?? next.depth < expandedLevels);
      flat.push({ ...next, expanded });
      if (expanded) for (const node of children.toReversed()) pending.push({ node, depth: next.depth + 1 });
    }
    return flat;
  }, [roots, toggled, expandedLevels]);
  type Row = (typeof rows)[number];
  const branch = ({ node, depth, expanded }: Row, content: ComponentChildren) => {
    const set = (value: boolean) => setToggled(new Map(toggled).set(rowKey(node), value));
    const onKeyDown = ({ key }: KeyboardEvent) =>
      (key === "ArrowRight" || key === "ArrowLeft") && set(key === "ArrowRight");
    return (
      <div
        class="branch"
        style={{ paddingLeft: `${Math.min(depth, MAX_INDENT_LEVELS) * INDENT_PIXELS}px` }}
        onKeyDown={onKeyDown}
      >
        {expanded === undefined ? (
          <span class="twisty" />
        ) : (
          <button
            type="button"
            class="twisty"
            aria-expanded={expanded}
            aria-label={`Children of ${nodeName(node)}`}
            onClick={() => set(!expanded)}
          >
            <Icon name="chevron" />
          </button>
        )}
        <span class="truncate">{content}</span>
      </div>
    );
  };
  const treeColumns = columns
    .filter((column) => column !== false)
    .map((column, index) => ({
      ...column,
      cell: (row: Row) => (index === 0 ? branch(row, column.cell(row.node)) : column.cell(row.node)),
    }));
  return (
    <Table
      {...table}
      rows={rows}
      columns={treeColumns}
      rowKey={(row) => rowKey(row.node)}
      rowClass={(row) => rowClass?.(row.node)}
    />
  );
}
