/** A table that sorts and filters. Only the rows near the visible area are in the document. */

import { ArrowDown, ArrowUp } from "lucide-preact";
import type { ComponentChildren } from "preact";
import { useRef, useState } from "preact/hooks";
import { compareNames, count, formatNumber } from "../format";
import { Empty, Loading } from "./layout";

const ROW_HEIGHT = 38;
const COLUMN_UNIT = 100;

/** The rendered rows change in steps of this size, and at least one step is rendered on either side. */
const ROW_STEP = 10;

/** A table in a card gets a filter if it has more rows than this. */
const MAX_ROWS_WITHOUT_FILTER = 10;

export interface Column<Row> {
  title: string;
  /** Return the value by which the column is sorted and filtered. */
  value: (row: Row) => string | number | null | undefined;
  render?: (row: Row) => ComponentChildren;
  /** The share of the table's width. The default is 1, which is at least 100 pixels. */
  width?: number;
  numeric?: boolean;
}

export interface TableProps<Row> {
  label: string;
  /** The rows, or undefined while they are loading. */
  rows: readonly Row[] | undefined;
  columns: Column<Row>[];
  rowKey?: (row: Row) => string | number;
  onRowClick?: (row: Row) => void;
  empty?: ComponentChildren;
  toolbar?: ComponentChildren;
  /** Whether the table may use the remaining height of the view. */
  fill?: boolean;
}

function filterRows<Row>(rows: readonly Row[], columns: Column<Row>[], filter: string): readonly Row[] {
  const words = filter.toLowerCase().split(/\s+/).filter(Boolean);
  if (!words.length) return rows;
  return rows.filter((row) => {
    const text = columns
      .map((column) => column.value(row))
      .join(" ")
      .toLowerCase();
    return words.every((word) => text.includes(word));
  });
}

function sortRows<Row>(
  rows: readonly Row[],
  column: Column<Row> | undefined,
  direction: number,
): readonly Row[] {
  if (!column) return rows;
  const compare = (a: string | number, b: string | number) =>
    typeof a === "number" && typeof b === "number" ? a - b : compareNames(String(a), String(b));
  return rows
    .map((row) => ({ row, value: column.value(row) ?? "" }))
    .sort((a, b) => direction * compare(a.value, b.value))
    .map(({ row }) => row);
}

export function Table<Row>(props: TableProps<Row>) {
  const { label, rows = [], columns, toolbar, fill, empty = "There is nothing to show." } = props;
  const [filter, setFilter] = useState("");
  const [order, setOrder] = useState({ title: "", direction: 1 });
  const frame = useRef<HTMLDivElement>(null);
  const sortColumn = columns.find((column) => order.title && column.title === order.title);
  const shownRows = sortRows(filterRows(rows, columns, filter), sortColumn, order.direction);
  const scrollToTop = () => frame.current?.querySelector(".table-scroll")?.scrollTo({ top: 0 });

  function sortBy(column: Column<Row>) {
    const firstDirection = column.numeric ? -1 : 1;
    setOrder({ title: column.title, direction: column === sortColumn ? -order.direction : firstDirection });
    scrollToTop();
  }

  const headings = columns.map((column) => (
    <th
      key={column.title}
      scope="col"
      class={column.numeric ? "numeric" : ""}
      style={{ width: `${(100 * (column.width ?? 1)) / totalWidth(columns)}%` }}
      aria-sort={column !== sortColumn ? undefined : order.direction > 0 ? "ascending" : "descending"}
    >
      {column.title ? (
        <button type="button" onClick={() => sortBy(column)}>
          {column.title}
          {column === sortColumn && (order.direction > 0 ? <ArrowUp /> : <ArrowDown />)}
        </button>
      ) : (
        <span class="visually-hidden">Actions</span>
      )}
    </th>
  ));
  return (
    <div class={fill ? "table fill" : "table"} ref={frame}>
      {(fill || toolbar || filter || rows.length > MAX_ROWS_WITHOUT_FILTER) && (
        <div class="table-toolbar row">
          <input
            type="search"
            placeholder="Filter"
            aria-label={`Filter ${label}`}
            value={filter}
            onInput={(event) => {
              setFilter(event.currentTarget.value);
              scrollToTop();
            }}
          />
          {toolbar}
          <span class="table-count soft">
            {filter && `${formatNumber(shownRows.length)} of `}
            {props.rows && count(rows.length, "row")}
          </span>
        </div>
      )}
      {shownRows.length > 0 ? (
        <VisibleRows {...props} rows={shownRows} headings={headings} />
      ) : props.rows ? (
        <Empty>{rows.length ? "No row matches the filter." : empty}</Empty>
      ) : (
        <Loading />
      )}
    </div>
  );
}

function totalWidth<Row>(columns: Column<Row>[]): number {
  return columns.reduce((sum, column) => sum + (column.width ?? 1), 0);
}

/** Render the rows near the scroll position. This is a separate component so that scrolling does not sort. */
function VisibleRows<Row>({
  label,
  rows = [],
  columns,
  rowKey,
  onRowClick,
  headings,
}: TableProps<Row> & { headings: ComponentChildren }) {
  const [step, setStep] = useState(0);
  const capacity = Math.ceil(Math.max(screen.height, innerHeight) / ROW_HEIGHT) + 3 * ROW_STEP;
  const start = Math.max(0, Math.min((step - 1) * ROW_STEP, rows.length - capacity));
  const spacer = (rowCount: number) =>
    rowCount > 0 && <tr aria-hidden="true" style={{ height: `${rowCount * ROW_HEIGHT}px` }} />;

  function activate(event: Event, row: Row) {
    const control = (event.target as Element).closest("a, button, input, select, dialog, tr");
    if (control !== event.currentTarget || !onRowClick) return;
    event.preventDefault(); // Otherwise Enter would also press the first button of a dialog that opens now.
    onRowClick(row);
  }

  return (
    <div
      class="table-scroll"
      tabIndex={0}
      onScroll={(event) => setStep(Math.floor(event.currentTarget.scrollTop / ROW_HEIGHT / ROW_STEP))}
    >
      <table
        aria-label={label}
        aria-rowcount={rows.length + 1}
        style={{ minWidth: `${totalWidth(columns) * COLUMN_UNIT}px` }}
      >
        <thead>
          <tr aria-rowindex={1}>{headings}</tr>
        </thead>
        <tbody>
          {spacer(start)}
          {rows.slice(start, start + capacity).map((row, index) => (
            <tr
              key={rowKey?.(row) ?? start + index}
              aria-rowindex={start + index + 2}
              style={{ height: `${ROW_HEIGHT}px` }}
              tabIndex={onRowClick && 0}
              onClick={(event) => activate(event, row)}
              onKeyDown={(event) => event.key === "Enter" && activate(event, row)}
            >
              {columns.map((column) => renderCell(column, row))}
            </tr>
          ))}
          {spacer(rows.length - start - capacity)}
        </tbody>
      </table>
    </div>
  );
}

function renderCell<Row>(column: Column<Row>, row: Row) {
  const value = column.value(row);
  const text = column.numeric && typeof value === "number" ? formatNumber(value) : value;
  return (
    <td class={column.numeric ? "numeric" : ""} onMouseEnter={addTooltipIfCut}>
      {column.render ? column.render(row) : text}
    </td>
  );
}

function addTooltipIfCut({ currentTarget: cell }: { currentTarget: HTMLElement }): void {
  cell.title = cell.scrollWidth > cell.clientWidth ? cell.innerText : "";
}
