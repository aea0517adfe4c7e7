/** The first view. It shows what `vswitchctl status` reports. */

import {
  CircleAlert,
  CircleCheck,
  CircleHelp,
  Monitor,
  Network,
  Router,
  Server,
  Shield,
  TriangleAlert,
} from "lucide-preact";
import type { Schemas } from "../api/client";
import { Card, Empty, ObjectLink, View } from "../components";
import { AdoptionCard, StarterButton } from "../editor";
import { count, formatNumber, formatRate } from "../format";
import { idOf, interfaceLabel, isEndpoint, nodes, ratesOf } from "../objects/nodes";
import { isStatusCurrent, outOfSync, problems, status, warningKinds } from "../state/health";
import { acls, hosts, networks, routers, topologies } from "../state/inventory";
import { isOperator, isTenant } from "../state/session";
import { doubt, summary } from "../state/summary";
import { tenantColor } from "../state/tenants";
import { RecentEvents } from "./events";
import { TableCard } from "./frames";
import { checkTitle, ProblemList, type ProblemItem } from "./problems";
import { TOPOLOGY_COLUMNS } from "./topologies";

const MAX_BUSIEST_ENDPOINTS = 6;
const ICONS = {
  ok: CircleCheck,
  warn: TriangleAlert,
  bad: CircleAlert,
  info: CircleHelp,
  neutral: CircleHelp,
};

function Headline() {
  const { tone, text } = summary.value;
  const Icon = ICONS[tone];
  const problemCount = problems.value.length;
  const calmText = tone === "warn" ? `No fault was found, but vswitchctl doctor has ${text}` : text;
  return (
    <div class={`headline ${tone}`}>
      <Icon size={22} />
      {doubt.value ||
        (problemCount ? `${count(problemCount, "problem needs", "problems need")} attention` : calmText)}
    </div>
  );
}

function Totals() {
  const endpoints = nodes.value.filter(isEndpoint);
  const totals = [
    { title: "Hosts", href: "#hosts", icon: Server, objects: hosts.data.value },
    {
      title: endpoints.every(({ kind }) => kind === "vm") ? "VMs" : "VMs and namespaces",
      href: "#vms",
      icon: Monitor,
      objects: endpoints,
    },
    {
      title: "Networks",
      href: "#networks",
      icon: Network,
      objects: networks.data.value?.filter(({ implied }) => !implied),
    },
    { title: "Routers", href: "#routers", icon: Router, objects: routers.data.value },
    { title: "ACLs", href: "#acls", icon: Shield, objects: acls.data.value },
  ];
  return (
    <div class="totals">
      {totals.slice(isTenant.value ? 1 : 0).map(({ title, href, icon: Icon, objects }) => (
        <a class="card" href={href}>
          <Icon size={20} />
          <span>
            <b>{objects ? formatNumber(objects.length) : "…"}</b>
            <span class="soft">{title}</span>
          </span>
        </a>
      ))}
    </div>
  );
}

function ProblemCard({ title, items }: { title: string; items: ProblemItem[] }) {
  return items.length ? (
    <Card title={title}>
      <ProblemList items={items} />
    </Card>
  ) : null;
}

/** Return the objects behind the problem that a host is not in sync. */
function syncItems(): ProblemItem[] {
  if (!isTenant.value && !problems.value.some(({ kind }) => kind === "sync")) return [];
  return outOfSync.value.map((one) => ({
    ...one,
    severity: one.status,
    reason: `${one.name}: ${one.reason}`,
  }));
}

/** Return one item for each kind of warning. */
function warningItems(): ProblemItem[] {
  const describe = ({ code, hosts = [], entity, message }: Schemas["WarningView"]) =>
    [hosts.length ? `${code} on ${hosts.join(", ")}` : code, entity, message].filter(Boolean).join(": ");
  return warningKinds.value.map(([first, ...others]) => ({
    severity: "warning",
    reason: describe(first),
    remedy: first.remedy,
    hosts: first.hosts,
    similar: others.map((other) => [describe(other), other.remedy].filter(Boolean).join("; ")),
  }));
}

function maintenanceItems(): ProblemItem[] {
  return (status.value?.maintenance ?? []).map(({ name, reason }) => ({
    severity: "maintenance",
    reason,
    hosts: [name],
  }));
}

function auditItems(): ProblemItem[] {
  return (status.value?.audited ?? []).map((id) => {
    const [topology, name] = id.split("/");
    return {
      severity: "warning",
      reason: `The ACLs of ${interfaceLabel(topology, name)} are not enforced.`,
      topology,
      entity: `interfaces/${name}`,
    };
  });
}

function ComponentBar(count: Schemas["PartCount"]) {
  const { kind, total, working, degraded = 0, unchecked, inactive } = count;
  const faulty = count.faulty - degraded;
  const texts = [
    `${formatNumber(working)} of ${formatNumber(total)} working`,
    degraded && `${degraded} degraded`,
    unchecked && `${unchecked} unchecked`,
    inactive && `${inactive} inactive`,
  ];
  return (
    <li>
      <span>{checkTitle(kind)}</span>
      <span class="bar">
        <span class="ok" style={{ width: `${(100 * working) / total}%` }} />
        {degraded > 0 && <span class="warn" style={{ width: `${(100 * degraded) / total}%` }} />}
        {faulty > 0 && <span class="bad" style={{ width: `${(100 * faulty) / total}%` }} />}
      </span>
      <span class="soft">{texts.filter(Boolean).join(", ")}</span>
    </li>
  );
}

function Components() {
  const parts = isStatusCurrent.value && !doubt.value ? status.value?.parts : undefined;
  return (
    <Card title="Components">
      {parts ? (
        <ul class="bar-list">
          {parts.map((part) => (
            <ComponentBar {...part} />
          ))}
        </ul>
      ) : (
        <Empty>The current status is not known yet.</Empty>
      )}
    </Card>
  );
}

function BusiestEndpoints() {
  const busiest = nodes.value
    .filter(isEndpoint)
    .map((node) => {
      const rates = ratesOf([node]);
      return { node, rate: rates ? rates.sent + rates.received : 0 };
    })
    .filter(({ rate }) => rate > 0)
    .sort((a, b) => b.rate - a.rate)
    .slice(0, MAX_BUSIEST_ENDPOINTS);
  return (
    <Card title="Busiest endpoints" actions={<a href="#traffic">All traffic</a>}>
      {busiest.length ? (
        <ul class="bar-list">
          {busiest.map(({ node, rate }) => (
            <li key={idOf(node)}>
              <ObjectLink {...node} kind="node" />
              <span class="bar">
                <span
                  style={{
                    width: `${(100 * rate) / busiest[0].rate}%`,
                    background: tenantColor(node.tenant),
                  }}
                />
              </span>
              <span class="soft">{formatRate(rate)}</span>
            </li>
          ))}
        </ul>
      ) : (
        <Empty>No traffic was measured.</Empty>
      )}
    </Card>
  );
}

export function Overview() {
  return (
    <View title="Overview" actions={topologies.data.value?.length === 0 && <StarterButton />}>
      <Headline />
      <ProblemCard title="Problems" items={problems.value} />
      <ProblemCard title="Not in sync" items={syncItems()} />
      <ProblemCard title="In maintenance" items={maintenanceItems()} />
      <AdoptionCard />
      <Totals />
      {!isTenant.value && (
        <div class="card-grid">
          <Components />
          <BusiestEndpoints />
        </div>
      )}
      <ProblemCard title="Audit mode" items={auditItems()} />
      <TableCard
        label="Topologies"
        rows={topologies.data.value}
        columns={TOPOLOGY_COLUMNS}
        rowKey={(topology) => topology.name}
        empty={
          <>
            No topology is applied. {isOperator.value && <a href="#edit">Write a topology in the editor.</a>}
          </>
        }
      />
      <ProblemCard title="Reported by vswitchctl doctor" items={warningItems()} />
      <ProblemCard
        title="Not checked"
        items={status.value?.unchecked.map((check) => ({ ...check, severity: check.health })) ?? []}
      />
      <RecentEvents />
    </View>
  );
}
