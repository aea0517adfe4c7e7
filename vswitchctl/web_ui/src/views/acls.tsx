/** The lists and the detail views of ACLs and groups. */

import { computed } from "@preact/signals";
import type { Schemas } from "../api/client";
import { Notice, objectLinks, Table, type Column } from "../components";
import { count } from "../format";
import { AddButton } from "../forms";
import { idOf } from "../objects/nodes";
import { acls, groups, interfaces, learnedAddresses } from "../state/inventory";
import { isTenant } from "../state/session";
import { AssertionTable } from "./assertions";
import {
  descriptionColumn,
  linkColumn,
  nameColumn,
  sourceColumn,
  tenantColumn,
  topologyColumn,
} from "./columns";
import { Detail, detailView, TabbedView, TableCard } from "./frames";
import { InterfacesCard, type Interface } from "./node_tables";
import { AddRuleButton, rulesByAcl, RulesCard, RulesTable } from "./rules";

const usesByAcl = computed(() => {
  const uses = (interfaces.data.value ?? []).flatMap((member) =>
    member.acls.map((name) => ({ topology: member.topology, name, member })),
  );
  return Map.groupBy(uses, idOf);
});

function membersOf(acl: Schemas["AclView"]): Interface[] {
  return usesByAcl.value.get(idOf(acl))?.map((use) => use.member) ?? [];
}

const ACL_COLUMNS: Column<Schemas["AclView"]>[] = [
  nameColumn("acl"),
  { title: "Rules", value: (acl) => acl.rules, numeric: true },
  { title: "Interfaces", value: (acl) => membersOf(acl).length, numeric: true },
  {
    title: "In audit mode",
    value: (acl) => membersOf(acl).filter(({ audit }) => audit).length,
    numeric: true,
    width: 1.2,
  },
  topologyColumn,
  sourceColumn,
];

const GROUP_COLUMNS: Column<Schemas["GroupView"]>[] = [
  nameColumn("group"),
  tenantColumn,
  { title: "Members", value: (group) => [...group.members, ...group.addresses].join(", "), width: 3 },
  linkColumn("Used by", "acl", (group) => group.acls, 1.5),
  descriptionColumn,
  sourceColumn,
];

type Learned = Schemas["LearnedAddressView"];

const learnedKey = (row: Learned) => [row.host, row.topology, row.network, row.peer, row.answer].join(" ");

const LEARNED_COLUMNS: Column<Learned>[] = [
  { title: "Name in the rule", value: (row) => row.peer, width: 2 },
  { title: "Looked up", value: (row) => row.name, width: 2 },
  { title: "Answer", value: (row) => row.answer, width: 2 },
  { title: "State", value: (row) => row.state, width: 0.8 },
  { title: "Seconds left", value: (row) => row.seconds, numeric: true },
  linkColumn("Network", "network", (row) => row.network),
  { title: "Host", value: (row) => row.host },
];

const NO_ACL = "No topology declares an ACL.";

const TABS = {
  Rules: () => <RulesTable empty={NO_ACL} />,
  ACLs: () => (
    <Table label="ACLs" rows={acls.data.value} columns={ACL_COLUMNS} rowKey={idOf} empty={NO_ACL} fill />
  ),
  Groups: () => (
    <Table
      label="Groups"
      rows={groups.data.value}
      columns={GROUP_COLUMNS}
      rowKey={idOf}
      empty="No topology declares a group."
      fill
    />
  ),
  "DNS names": () => (
    <Table
      label="DNS names"
      rows={learnedAddresses.data.value}
      columns={LEARNED_COLUMNS}
      rowKey={learnedKey}
      empty="No endpoint has looked up a name that a rule allows."
      fill
    />
  ),
};

const ACTIONS = {
  Rules: <AddRuleButton class="primary" />,
  ACLs: <AddRuleButton class="primary" />,
  Assertions: <AddButton noun="assertion" class="primary" form={(forms) => forms.addAssertion()} />,
};

export function AclsView() {
  // An assertion can name the objects of several tenants.
  const tabs = isTenant.value ? TABS : { ...TABS, Assertions: AssertionTable };
  return <TabbedView title="ACLs" tabs={tabs} actions={ACTIONS} />;
}

/** Show the addresses that were learned for the DNS names of an ACL, if it has any names. */
function LearnedCard({ acl }: { acl: Schemas["AclView"] }) {
  const own = rulesByAcl.value?.get(idOf(acl));
  const names = new Set(own?.flatMap((rule) => rule.dns));
  if (!names.size) return null;
  return (
    <TableCard
      label="Learned addresses"
      note="A refused address belongs to the topology, to a host or to a special range."
      rows={learnedAddresses.data.value?.filter(
        (row) => row.topology === acl.topology && names.has(row.peer),
      )}
      columns={LEARNED_COLUMNS}
      rowKey={learnedKey}
    />
  );
}

export function AuditNotice({ members }: { members: Interface[] }) {
  const audited = members.filter(({ audit }) => audit);
  if (!audited.length) return null;
  const subject = audited.length > 1 ? count(audited.length, "interface") : audited[0].name;
  return (
    <Notice tone="warn">
      Audit mode is on for {subject}. The ACLs record what they would block there, but they block nothing.
    </Notice>
  );
}

export const AclDetail = detailView(
  () => acls.data.value,
  ({ object: acl }) => (
    <Detail
      kind="acl"
      object={acl}
      notices={<AuditNotice members={membersOf(acl)} />}
      facts={[["Used by", interfaces.data.value && count(membersOf(acl).length, "interface")]]}
    >
      <RulesCard topology={acl.topology} names={[acl.name]} />
      <LearnedCard acl={acl} />
      <InterfacesCard rows={membersOf(acl)} />
    </Detail>
  ),
);

export const GroupDetail = detailView(
  () => groups.data.value,
  ({ object: group }) => (
    <Detail
      kind="group"
      object={group}
      facts={[
        ["Members", group.members.join(", ")],
        ["Addresses", group.addresses.join(", ")],
        ["Used by", objectLinks("acl", group.topology, group.acls)],
      ]}
    >
      <RulesCard topology={group.topology} names={group.acls} />
    </Detail>
  ),
);
