/**
 * A table that sorts and filters. Only the rows near the visible area are in the document.
 * On a phone, each row is a block of labelled values, and a button shows more rows.
 */

import { ArrowDown, ArrowUp } from "lucide-preact";
import type { ComponentChildren } from "preact";
import { useRef, useState } from "preact/hooks";
import { compareNames, count, formatNumber } from "../format";
import { isPhone } from "../state/screen";
import { isOperator } from "../state/session";
import { Empty, Loading } from "./layout";

const ROW_HEIGHT = 38;
const LINE_HEIGHT = 17;
const COLUMN_UNIT = 100;
/** In a narrow window, a unit of text shrinks to this many pixels before the table scrolls. */
const MIN_COLUMN_UNIT = 88;
const ROWS_PER_PHONE_PAGE = 50;

/** The rendered rows change in steps of this size, and at least one step is rendered on either side. */
const ROW_STEP = 10;

/** A table in a card gets a filter if it has more rows than this. */
const MAX_ROWS_WITHOUT_FILTER = 10;

export interface Column<Row> {
  title: string;
  /** Return the value by which the column is sorted and filtered. */
  value: (row: Row) => string | number | null | undefined;
  render?: (row: Row) => ComponentChildren;
  /** The share of the table's width. The default is 1, which is 100 pixels in a column of buttons. */
  width?: number;
  numeric?: boolean;
  /** Whether a long text continues on further lines, as far as the height of the row allows. */
  wraps?: boolean;
  /** On a phone, the leading columns form the first line of a row. By default, the first column leads. */
  onPhone?: "leads" | "hidden";
  isForOperators?: boolean;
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
  rowHeight?: number;
  /** Whether the table may use the remaining height of the view. */
  fill?: boolean;
  /** Whether the rows are only a part of a list, so that the filter cannot find the others. */
  isPartial?: boolean;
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
  const { label, rows = [], toolbar, fill, empty = "There is nothing to show." } = props;
  const columns = props.columns.filter((column) => isOperator.value || !column.isForOperators);
  const Rows = isPhone.value ? PhoneRows : VisibleRows;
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

  const sortDirection = order.direction > 0 ? "ascending" : "descending";
  const headings = columns.map((column) => (
    <th
      key={column.title}
      scope="col"
      class={column.numeric ? "numeric" : ""}
      style={{ width: widthOf(column, columns) }}
      aria-sort={column === sortColumn ? sortDirection : undefined}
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

  function renderContent() {
    if (shownRows.length > 0)
      return <Rows {...props} columns={columns} rows={shownRows} headings={headings} />;
    if (!props.rows) return <Loading />;
    return <Empty>{rows.length ? "No row matches the filter." : empty}</Empty>;
  }

  return (
    <div class={`table ${fill ? "fill" : ""} ${isPhone.value ? "stacked" : ""}`} ref={frame}>
      {(fill || toolbar || filter || rows.length > MAX_ROWS_WITHOUT_FILTER) && (
        <div class="table-toolbar row">
          <input
            type="search"
            placeholder={props.isPartial ? "Filter these rows" : "Filter"}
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
      {renderContent()}
    </div>
  );
}

function totalWidth<Row>(columns: Column<Row>[]): number {
  return columns.reduce((sum, column) => sum + (column.width ?? 1), 0);
}

/** Buttons cannot shrink, so their column has a fixed width. */
function widthOf<Row>({ title, width = 1 }: Column<Row>, columns: Column<Row>[]): string {
  return title ? `${(100 * width) / totalWidth(columns)}%` : `${width * COLUMN_UNIT}px`;
}

type RowsProps<Row> = TableProps<Row> & { headings: ComponentChildren };

/** Render the rows near the scroll position. This is a separate component so that scrolling does not sort. */
function VisibleRows<Row>(props: RowsProps<Row>) {
  const { label, rows = [], columns, headings, rowHeight = ROW_HEIGHT } = props;
  const [step, setStep] = useState(0);
  const capacity = Math.ceil(Math.max(screen.height, innerHeight) / rowHeight) + 3 * ROW_STEP;
  const start = Math.max(0, Math.min((step - 1) * ROW_STEP, rows.length - capacity));
  const spacer = (rowCount: number) =>
    rowCount > 0 && <tr aria-hidden="true" style={{ height: `${rowCount * rowHeight}px` }} />;
  const style = {
    minWidth: `${totalWidth(columns) * MIN_COLUMN_UNIT}px`,
    "--row-height": `${rowHeight}px`,
    "--lines": String(Math.floor(rowHeight / LINE_HEIGHT)),
  };
  return (
    <div
      class="table-scroll"
      tabIndex={0}
      onScroll={(event) => setStep(Math.floor(event.currentTarget.scrollTop / rowHeight / ROW_STEP))}
    >
      <table aria-label={label} aria-rowcount={rows.length + 1} style={style}>
        <thead>
          <tr aria-rowindex={1}>{headings}</tr>
        </thead>
        <tbody>
          {spacer(start)}
          {rows.slice(start, start + capacity).map((row, index) => renderRow(props, row, start + index))}
          {spacer(rows.length - start - capacity)}
        </tbody>
      </table>
    </div>
  );
}

/** Render the first rows. Their heights differ, so the scroll position does not tell which are visible. */
function PhoneRows<Row>(props: RowsProps<Row>) {
  const { label, rows = [] } = props;
  const [limit, setLimit] = useState(ROWS_PER_PHONE_PAGE);
  const hasLeader = props.columns.some((column) => column.onPhone === "leads");
  const columns = props.columns
    .map((column, index): Column<Row> => (hasLeader || index ? column : { ...column, onPhone: "leads" }))
    .filter((column) => column.onPhone !== "hidden");
  return (
    <>
      <table aria-label={label} aria-rowcount={rows.length + 1}>
        <tbody>
          {rows.slice(0, limit).map((row, index) => renderRow({ ...props, columns }, row, index))}
        </tbody>
      </table>
      {rows.length > limit && (
        <button class="table-more" onClick={() => setLimit(limit + ROWS_PER_PHONE_PAGE)}>
          Show more rows
        </button>
      )}
    </>
  );
}

function renderRow<Row>({ columns, rowKey, onRowClick }: TableProps<Row>, row: Row, index: number) {
  function activate(event: Event) {
    const control = (event.target as Element).closest("a, button, input, select, dialog, tr");
    if (control !== event.currentTarget || !onRowClick) return;
    event.preventDefault(); // Otherwise Enter would also press the first button of a dialog that opens now.
    onRowClick(row);
  }
  return (
    <tr
      key={rowKey?.(row) ?? index}
      aria-rowindex={index + 2}
      tabIndex={onRowClick && 0}
      onClick={activate}
      onKeyDown={(event) => event.key === "Enter" && activate(event)}
    >
      {columns.map((column) => renderCell(column, row))}
    </tr>
  );
}

function renderCell<Row>(column: Column<Row>, row: Row) {
  const value = column.value(row);
  const text = column.numeric && typeof value === "number" ? formatNumber(value) : value;
  const content = column.render ? column.render(row) : text;
  const classes = [column.numeric && "numeric", !column.title && "buttons", column.onPhone];
  return (
    <td class={classes.filter(Boolean).join(" ")} data-label={column.title} onMouseEnter={addTooltipIfCut}>
      {column.wraps && value ? <span class="wrapping">{content}</span> : content}
    </td>
  );
}

function addTooltipIfCut({ currentTarget: cell }: { currentTarget: HTMLElement }): void {
  const box = cell.querySelector(".wrapping") ?? cell;
  cell.title = box.scrollWidth > box.clientWidth || box.scrollHeight > box.clientHeight ? cell.innerText : "";
}
