/** The tables of ACL rules. They also list the default deny, which follows the rules of each direction. */

import { computed } from "@preact/signals";
import { ArrowDown, ArrowUp } from "lucide-preact";
import type { Schemas } from "../api/client";
import { SourceLink, Table, type Column } from "../components";
import { compareNames, formatBytes } from "../format";
import { AddButton, buttonColumn, EntryButtons, FormButton } from "../forms";
import { aclRules } from "../state/inventory";
import { linkColumn, sourceColumn, stateColumn } from "./columns";
import { TableCard } from "./frames";

/** A row with the number 0 is a default deny. */
type Row = Schemas["AclRuleView"] & { isLast?: boolean };

const aclKey = (row: Row) => `${row.topology}/${row.acl}`;
const rowKey = (row: Row) => `${aclKey(row)}/${row.number || row.direction}`;

/** The rules of each ACL in their order. The daemon adds up the counters of all hosts. */
export const rulesByAcl = computed(() => {
  const rules = aclRules.data.value?.toSorted((a, b) => a.number - b.number);
  return rules && Map.groupBy(rules, aclKey);
});

/** Return the rules of some ACLs that are checked one after another, followed by their default denies. */
function withDefaultDenies(acls: Row[][]): Row[] {
  const rules = acls.flatMap((own) => own.map((rule) => ({ ...rule, isLast: rule === own.at(-1) })));
  const defaults = ["in", "out"].flatMap((direction): Row[] => {
    const last = rules.findLast((rule) => rule.direction === direction);
    if (!last) return [];
    const counters = { packets: last.default_deny_packets, bytes: last.default_deny_bytes };
    const description = acls.length > 1 ? "no rule matches" : "unless a later ACL allows it";
    return [
      {
        ...last,
        ...counters,
        number: 0,
        action: "deny",
        words: "everything else",
        description,
        source: null,
      },
    ];
  });
  return [...rules, ...defaults];
}

function RuleButtons({ topology, generation = 0, acl, number, isLast }: Row) {
  const noun = `rule ${number} of ACL ${acl}`;
  const mover = (step: 1 | -1, isPossible: boolean) =>
    isPossible ? (
      <FormButton
        icon={step < 0 ? ArrowUp : ArrowDown}
        title={`Move ${noun} ${step < 0 ? "up" : "down"}`}
        topology={topology}
        generation={generation}
        form={(forms) => forms.moveRule(acl, number, step)}
      />
    ) : (
      <span class="button-gap" />
    );
  return (
    <>
      {mover(-1, number > 1)}
      {mover(1, !isLast)}
      <EntryButtons
        noun={noun}
        topology={topology}
        generation={generation}
        change={(forms) => forms.changeRule(acl, number)}
        remove={(forms) => forms.deleteRule(acl, number)}
      />
    </>
  );
}

const COLUMNS: Column<Row>[] = [
  linkColumn("ACL", "acl", (rule) => rule.acl, 1.1),
  {
    title: "Rule",
    value: (rule) => rule.number || "default",
    render: (rule) => rule.number || <span class="soft">default</span>,
    width: 0.7,
  },
  { title: "Direction", value: (rule) => `${rule.direction}bound`, width: 1.1 },
  { ...stateColumn("Action", (rule) => rule.action), width: 0.8, onPhone: "leads" },
  {
    title: "Traffic",
    value: (rule) => `${rule.words} ${rule.description}`,
    render: (rule) => (
      <>
        {rule.words} <span class="soft">{rule.description && `· ${rule.description}`}</span>
      </>
    ),
    width: 2.8,
    wraps: true,
    onPhone: "leads",
  },
  { title: "Packets", value: (rule) => rule.packets, numeric: true, width: 0.9 },
  {
    title: "Bytes",
    value: (rule) => rule.bytes,
    render: (rule) => formatBytes(rule.bytes),
    numeric: true,
    width: 0.7,
    onPhone: "hidden",
  },
  { ...sourceColumn, render: (rule) => <SourceLink {...rule} entity={`acls/${rule.acl}/${rule.number}`} /> },
  buttonColumn((rule) => rule.number > 0 && <RuleButtons {...rule} />, 1.45),
];

export function RulesTable({ empty }: { empty: string }) {
  const acls = rulesByAcl.value && [...rulesByAcl.value].sort(([a], [b]) => compareNames(a, b));
  const rows = acls?.flatMap(([, rules]) => withDefaultDenies([rules]));
  return <Table label="Rules" rows={rows} columns={COLUMNS} rowKey={rowKey} empty={empty} fill />;
}

export const AddRuleButton = ({
  topology,
  acl,
  ...props
}: {
  topology?: string;
  acl?: string;
  class?: string;
}) => <AddButton noun="rule" topology={topology} form={(forms) => forms.addRule(acl)} {...props} />;

/** Show the rules of some ACLs, in the order of `names`. */
export function RulesCard({ topology, names }: { topology: string; names: string[] }) {
  const rows = withDefaultDenies(names.map((name) => rulesByAcl.value?.get(`${topology}/${name}`) ?? []));
  return (
    <TableCard
      label="Rules"
      note="The counters cover all interfaces that use the ACL."
      actions={names.length === 1 && <AddRuleButton topology={topology} acl={names[0]} class="small" />}
      rows={rows}
      columns={COLUMNS}
      rowKey={rowKey}
      empty={names.length > 0 && rulesByAcl.value && "There are no rules, so all traffic is allowed."}
    />
  );
}
