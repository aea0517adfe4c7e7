/** The live list of allowed and denied traffic on all hosts. */

import { Pause, Play } from "lucide-preact";
import { useState } from "preact/hooks";
import { api, unreachableHosts } from "../api/client";
import { Badge, type Column, Notice, SourceLink, Table } from "../components";
import { count } from "../format";
import { AllowButton, buttonColumn, ChangeRuleButton } from "../forms";
import { isEndpoint } from "../objects/nodes";
import { nodeOf, site } from "../maps/site";
import { hosts, topologies } from "../state/inventory";
import { useQuery } from "../state/resource";
import { href, navigate } from "../state/router";
import { tenantColor } from "../state/tenants";
import { blockedInRow } from "./blocked";
import { isDenied, TrafficHistory, type TrafficRow } from "./history";
import { shortName } from "./endpoints";

/** The interval must be well below the 10 seconds for which a host remembers a dropped packet. */
const POLL_INTERVAL_MS = 2000;

/** A row has room for three lines, because the reason for a drop can be long. */
const ROW_HEIGHT = 54;

/** The rows outlive a visit to another view. */
const history = new TrafficHistory();

const CLOCK = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });

/** This follows a fact of the first packet, if the datapath counts packets that differ in it in the same row. */
const OTHERS = "or others";

function describePort({ protocol, port, varying = [] }: TrafficRow): string {
  const mayDiffer = varying.includes("protocol") || varying.includes("port");
  return `${protocol || "unknown"} ${port ?? ""}${mayDiffer ? ` ${OTHERS}` : ""}`;
}

function endColumn(title: string, side: "source" | "to"): Column<TrafficRow> {
  const name = (row: TrafficRow) => shortName(row.topology, row[side]);
  // An ARP probe, and the reply to it, have this placeholder instead of an address (RFC 5227).
  const address = (row: TrafficRow) => row[`${side}_address`].replace(/^0\.0\.0\.0$/, "no address");
  const tenant = (row: TrafficRow) =>
    site.value.nodes.get(nodeOf(`${row.topology}/${row[side]}`))?.tenant ?? "";
  return {
    title,
    width: 1.25,
    wraps: true,
    onPhone: "leads",
    value: (row) => `${name(row)} ${address(row)} ${tenant(row)}`,
    render: (row) => (
      <span class={`traffic-end ${side}`}>
        <i class="tenant-dot" title={tenant(row)} style={{ background: tenantColor(tenant(row)) }} />
        {name(row) || address(row) || "unknown"} <span class="soft">{name(row) && address(row)}</span>
        {row.varying?.includes(side) && <span class="soft"> {OTHERS}</span>}
      </span>
    ),
  };
}

/** Return the verdict. "sent" means that the ACLs of the destination have reported no verdict. */
function verdictOf(row: TrafficRow): string {
  if (row.verdict !== "allowed" || row.direction === "in") return row.verdict;
  if (!row.direction) return "translated";
  return site.value.nodes.get(nodeOf(`${row.topology}/${row.to}`))?.acls.length ? "sent" : "allowed";
}

function toneOf(row: TrafficRow) {
  if (isDenied(row)) return "bad";
  return verdictOf(row) === "allowed" ? "ok" : "info";
}

/** Check whether a drop involves no endpoint. Every LAN has such drops, for example of foreign broadcasts. */
function isBackground(row: TrafficRow): boolean {
  return row.verdict === "dropped" && !row.source && !row.to;
}

/** Check whether the topology has changed since the report. The rule may then have another line. */
function isOutdated(row: TrafficRow): boolean {
  return Boolean(
    topologies.data.value?.some(
      ({ name, generation }) => name === row.topology && generation > row.generation,
    ),
  );
}

function ruleOf({ acl, rule, direction, reason, brief }: TrafficRow): string {
  if (rule) return `${acl} rule ${rule}${direction === "out" ? " (outbound)" : ""}`;
  // The other columns already show the verdict, the interface and the line.
  return brief || reason;
}

function RowButtons(row: TrafficRow) {
  // A later change may have allowed the traffic. If not, the next attempt brings the button back.
  const packet = !isOutdated(row) && blockedInRow(row);
  const version = { topology: row.topology, generation: row.generation };
  return (
    <>
      {packet && <AllowButton {...version} packet={packet} />}
      {row.rule > 0 ? (
        <ChangeRuleButton {...version} acl={row.acl} rule={row.rule} />
      ) : (
        <span class="button-gap" />
      )}
    </>
  );
}

const COLUMNS: Column<TrafficRow>[] = [
  endColumn("Source", "source"),
  endColumn("Destination", "to"),
  { title: "Port", width: 0.85, wraps: true, value: describePort },
  {
    title: "Verdict",
    width: 0.9,
    value: verdictOf,
    render: (row) => <Badge tone={toneOf(row)}>{verdictOf(row)}</Badge>,
  },
  {
    title: "Rule",
    width: 2.75,
    wraps: true,
    value: (row) => `${ruleOf(row)} ${row.line ?? ""}`,
    render: (row) => (
      <>
        {ruleOf(row)}{" "}
        {isOutdated(row) ? (
          <span class="soft">(generation {row.generation})</span>
        ) : (
          <SourceLink topology={row.topology} source={row.line} />
        )}
      </>
    ),
  },
  { title: "Host", width: 0.6, value: (row) => row.host },
  {
    title: "Count",
    width: 0.6,
    numeric: true,
    value: (row) => row.count,
  },
  { title: "Seen", width: 0.85, value: (row) => (row.isCurrent ? "now" : CLOCK.format(row.time)) },
  buttonColumn((row) => (row.rule > 0 || blockedInRow(row)) && <RowButtons {...row} />, 1.8),
];

function openPath(row: TrafficRow): void {
  navigate(
    href(["path"], {
      from: row.trace_source,
      address: row.source && row.source_address,
      to: row.trace_to,
      protocol: row.protocol.replace("icmpv6", "icmp") || "unknown",
      port: row.trace_port,
    }),
  );
}

/** Read the traffic of all hosts. Also return the reasons why the list is incomplete. */
async function readTraffic(signal: AbortSignal) {
  const { data: reports = [], response } = await api.GET("/traffic", { signal });
  const gaps = [
    ...unreachableHosts(response).map(({ host, reason }) => ({ host, reason: `no report: ${reason}` })),
    ...reports.flatMap(({ host, gaps }) => gaps.map((reason) => ({ host, reason }))),
  ];
  const accounted = new Set([...reports, ...gaps].map(({ host }) => host));
  for (const { name, absent } of hosts.data.peek() ?? []) {
    if (!accounted.has(name) && !absent)
      gaps.push({ host: name, reason: "no report, because no daemon replied" });
  }
  return { rows: history.update(reports, Date.now()), gaps: Map.groupBy(gaps, ({ reason }) => reason) };
}

export function LiveTraffic() {
  const { data, error } = useQuery(readTraffic, [], POLL_INTERVAL_MS);
  const [frozenRows, setFrozenRows] = useState<TrafficRow[]>();
  const [verdict, setVerdict] = useState("");
  const [showsOthers, setShowsOthers] = useState(false);
  const allRows = frozenRows ?? data?.rows;
  const rows = allRows
    ?.filter((row) => showsOthers || !isBackground(row))
    .filter((row) => !verdict || isDenied(row) === (verdict === "denied"));
  const untracked = [...site.value.nodes.values()].filter((node) => isEndpoint(node) && !node.acls.length);
  const toolbar = (
    <>
      <select
        aria-label="Verdict"
        value={verdict}
        onChange={(event) => setVerdict(event.currentTarget.value)}
      >
        <option value="">All verdicts</option>
        <option value="allowed">Allowed</option>
        <option value="denied">Denied</option>
      </select>
      <button
        onClick={() =>
          setFrozenRows(frozenRows ? undefined : data?.rows.map((row) => ({ ...row, isCurrent: false })))
        }
      >
        {frozenRows ? <Play /> : <Pause />} {frozenRows ? "Resume" : "Pause"}
      </button>
      <label class="row soft">
        <input type="checkbox" checked={showsOthers} onChange={() => setShowsOthers(!showsOthers)} />
        Show background drops ({allRows?.filter(isBackground).length ?? 0})
      </label>
    </>
  );
  return (
    <>
      {error && <Notice tone="bad">The traffic cannot be read: {error}</Notice>}
      {data && data.gaps.size > 0 && (
        <Notice tone="warn">
          The list is incomplete.
          <ul class="traffic-gaps" tabIndex={0}>
            {[...data.gaps].map(([reason, gaps]) => (
              <li key={reason}>
                {gaps.map(({ host }) => host).join(", ")}: {reason}
              </li>
            ))}
          </ul>
        </Notice>
      )}
      <Table
        label="Traffic"
        rows={rows}
        columns={COLUMNS}
        rowKey={(row) => row.key}
        rowHeight={ROW_HEIGHT}
        onRowClick={openPath}
        toolbar={toolbar}
        empty="The hosts have reported no such traffic yet."
        fill
      />
      <details class="traffic-limits soft">
        <summary>
          Allowed traffic appears only if a stateful ACL or NAT tracks it.
          {untracked.length > 0 && ` No ACL is enforced on ${count(untracked.length, "endpoint")}.`}
        </summary>
        <ul>
          <li>The count is the number of tracked connections, or the number of denied packets.</li>
          <li>Background drops involve no known endpoint. Most are broadcasts and probes on a LAN.</li>
          <li>A closed connection is listed until its conntrack entry expires.</li>
          <li>The verdict “sent” means that the ACLs of the destination have reported no verdict.</li>
          <li>
            The switch records only the headers that a rule examines. Any other header is unknown, or is that
            of the first packet and is followed by “{OTHERS}”.
          </li>
          <li>Packets that are lost to a fault, a rate limit or the MTU are not listed as denied.</li>
        </ul>
      </details>
    </>
  );
}
