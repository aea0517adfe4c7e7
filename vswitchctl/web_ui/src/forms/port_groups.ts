/** The forms that add, change and delete a port group. */

import type { FileEdit } from "../editor/files";
import { asList, valueAt } from "../editor/yaml_values";
import { askDefaultRule, hasRules, offerUnusedAcls, rulesOf } from "./acl_facts";
import { Entry, type FormFunction, splitList, WORDS } from "./form";
import { listSome, namesOf, unusedName } from "./names";

const pathOf = (network: string, name: string) => ["networks", network, "portgroups", name];

function describeChosenAcls(chosen: string[]): string {
  if (!chosen.length) return "Without an ACL, the VMs accept all traffic.";
  return chosen.length > 1 ? `They are checked in the order ${chosen.join(", ")}.` : "";
}

/** Give the group a further ACL for the directions whose last rules were in the ACLs that it no longer has. */
function replaceLastRules(group: Entry, chosen: string[]): FileEdit[] {
  const { form } = group;
  const { subject } = form;
  const formerRules = (asList(group.get("acls")) as string[]).flatMap((acl) => rulesOf(subject, acl));
  const rules = (["in", "out"] as const).flatMap((direction) => {
    const removed = formerRules.filter((rule) => rule.direction === direction);
    if (!removed.length || chosen.some((acl) => hasRules(subject, acl, direction))) return [];
    return askDefaultRule(form, direction, removed, "this port group") ?? [];
  });
  if (!rules.length) return [];
  const name = unusedName(`${group.path.at(-1)}-rest`, namesOf(subject.topology.acls));
  group.set("acls", [...chosen, name]);
  return [{ op: "add", path: ["acls", name], value: rules }];
}

function askSettings(group: Entry): FileEdit[] {
  const { form } = group;
  const { acls, qos } = form.subject.topology;
  const newAcl: FileEdit[] = [];
  if (namesOf(acls).length) {
    const chosen = splitList(
      group.ask("acls", { label: "ACLs", control: "checkboxes", choices: namesOf(acls) }, WORDS),
    );
    form.fields.at(-1)!.hint = describeChosenAcls(chosen);
    if (chosen.length) newAcl.push(...replaceLastRules(group, chosen));
  }
  if (namesOf(qos).length)
    group.ask("qos", { label: "QoS profile", choices: [{ value: "", label: "none" }, ...namesOf(qos)] });
  group.askFlag("port_security", { label: "Drop packets with a forged source (port security)" }, true);
  group.askFlag("audit", { label: "Only record what the ACLs would block (audit mode)" });
  group.askDescription();
  return [...newAcl, ...group.edits()];
}

export const addPortGroup =
  (fixedNetwork?: string): FormFunction =>
  (form) => {
    const { networks = {} } = form.subject.topology;
    const choices = namesOf(networks).filter((name) => networks[name].libvirt);
    if (fixedNetwork ? !choices.includes(fixedNetwork) : !choices.length)
      throw new Error(
        "Only a network that VMs can join in libvirt has port groups. Change the network first.",
      );
    const network = fixedNetwork ?? form.ask("network", { label: "Network", choices });
    const hint = "A VM that selects no port group gets the one named default.";
    const name = form.askName(["networks", network, "portgroups"], { label: "Name", hint });
    return askSettings(new Entry(form, pathOf(network, name)));
  };

export const changePortGroup =
  (network: string, name: string): FormFunction =>
  (form) => {
    const path = pathOf(network, name);
    // The default group exists even if the file does not declare it.
    const isImplied = name === "default" && valueAt(form.subject.topology, path) === undefined;
    return askSettings(isImplied ? new Entry(form, path, {}) : form.existing(path, `Port group ${name}`));
  };

export const deletePortGroup =
  (network: string, name: string): FormFunction =>
  (form) => {
    const path = pathOf(network, name);
    if (valueAt(form.subject.topology, path) === undefined)
      throw new Error(
        `The file does not declare port group ${network}/${name}, so there is nothing to delete.`,
      );
    const members = form.subject.interfaces.filter(
      (nic) => nic.network === network && nic.portgroup === name,
    );
    const loss = name === "default" ? "their ACLs and rate limits" : "their connection to the network";
    if (members.length)
      form.warnings.push(`These VMs lose ${loss}: ${listSome(members.map((nic) => nic.domain))}.`);
    if (name === "default")
      form.warnings.push(
        `A VM that joins network ${network} without a port group then gets no ACLs or rate limits.`,
      );
    const acls = asList(valueAt(form.subject.topology, [...path, "acls"])) as string[];
    const added = acls.filter((acl) => acl.startsWith(`${name}-rest`));
    return [
      { op: "remove", path },
      ...offerUnusedAcls(form, added, (user) => user.name === `${network}/${name}`),
    ];
  };
